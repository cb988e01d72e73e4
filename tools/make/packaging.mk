# The files of a release besides those of `make package`, and their tests.

.PHONY: package-clients checksums sbom test-package test-package-quick test-arm64 test-oldest

package-clients: ## Pack the Python, Node.js, Java and Rust packages in dist/
	scripts/install-deps --package-clients
	scripts/package-clients dist

# A wheel's name has an underscore.
checksums: ## Write dist/SHA256SUMS
	cd ./dist && $(SHA256SUM) redis?lock* >SHA256SUMS

sbom: ## Generate a CycloneDX SBOM in dist/
	[ -x .tools/bin/cargo-cyclonedx ] || \
	  cargo install --quiet --locked --root .tools --version 0.5.10 cargo-cyclonedx
	.tools/bin/cargo-cyclonedx cyclonedx --format json --spec-version 1.5 --override-filename sbom
	install -D -m 644 sbom.json dist/redis-lock.cdx.json
	install -D -m 644 cli/sbom.json dist/redis-lock-cli.cdx.json
	rm sbom.json */sbom.json */*/sbom.json

test-package: ## Check the packages in dist/
	scripts/install-deps --test-package
	cd ./dist && $(SHA256SUM) --check SHA256SUMS
	scripts/test-package dist

# The packages hold debug builds, so they stay out of dist/.
test-package-quick: ## Pack the binaries of make test, and check the packages
	scripts/install-deps --test-package
	$(BUILD_TESTS)
	rm -rf $(TARGET)/packed && mkdir -p $(TARGET)/packed
	install --strip "$(ARTIFACTS)"/debug/{libredis_lock.so,libredis_quorum.so,redis-lock} $(TARGET)/packed
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) REDIS_LOCK_PREBUILT=$(TARGET)/packed scripts/package $(TARGET)/packed
	ls $(TARGET)/packed/*.{deb,rpm,tar.gz}
	scripts/test-package $(TARGET)/packed --any-glibc

test-arm64: ## Pack for ARM64, and run that under qemu-user in Debian's arm64 Redis
	scripts/install-deps --test-arm64
	$(MAKE) --no-print-directory package TARGETS=aarch64-unknown-linux-gnu
	scripts/test-arm64 dist/redis-lock_*_arm64.deb

test-oldest: servers ## Load the tarball in a Debian 11 and take a lock there, as root
	scripts/install-deps --test-package
	scripts/fetch-servers valkey-9.1.2
	scripts/test-oldest dist/redis-lock-*-$(shell uname -m)-unknown-linux-gnu.tar.gz .servers/valkey-9.1.2/valkey-server
