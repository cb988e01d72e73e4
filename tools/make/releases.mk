# Builds of earlier releases, and tests of upgrades from them.

.PHONY: test-upgrade test-upgrade-quick test-clients-released test-clients-released-quick

# The releases that have no tag.
COMMIT_0.1.0 := 4eb956f
COMMIT_0.1.1 := ed93e7a
COMMIT_0.1.2 := c3d81f5
COMMIT_0.1.3 := 7cd4e72
COMMIT_0.1.4 := 608234c
COMMIT_0.1.5 := 77c9c2d
COMMIT_0.1.6 := f6ac935
COMMIT_0.1.7 := 9ebf95a
COMMIT_0.1.8 := f2be69d
COMMIT_0.1.9 := d607373
COMMIT_0.1.10 := dd834fe
COMMIT_0.1.11 := 64c1427
COMMIT_0.1.12 := 9dca01a
COMMIT_0.1.13 := 0f581db
COMMIT_0.1.14 := 006951f
COMMIT_0.1.15 := b295735
COMMIT_0.1.16 := c150f9e
COMMIT_0.1.17 := 719debb
COMMIT_0.1.18 := 1beb166
COMMIT_0.1.19 := c850fe8
commit = $(or $(COMMIT_$(1)),$(1))

# The module of a release, a tag or a commit. tar -m makes the sources newer than what cargo has built from another one.
# RELEASES stays relative, because make cannot handle a space in the name of a target.
RELEASES := $(TARGET)/releases
# In a `build.build-dir` that it shared with the checkout, a release's module would overwrite today's.
BUILD_RELEASE = CARGO_PROFILE_DEV_DEBUG=false CARGO_BUILD_BUILD_DIR=$(RELEASES) \
  cargo build --locked --manifest-path "$$source/Cargo.toml" --target-dir $(RELEASES)
$(RELEASES)/%/$(LIBRARY):
	source=$$(mktemp -d) && git archive $(call commit,$*) | tar -xm -C "$$source" && \
	  $(BUILD_RELEASE) && \
	  rm -r "$$source"
	mkdir -p $(@D) && mv $(RELEASES)/debug/$(subst lock,*,$(LIBRARY)) $(@D)

# The redis-lock command of a release.
$(RELEASES)/%-command:
	source=$$(mktemp -d) && git archive $(call commit,$*) | tar -xm -C "$$source" && \
	  $(BUILD_RELEASE) -p redis-lock-cli --bin redis-lock && \
	  rm -r "$$source"
	mv $(RELEASES)/debug/redis-lock $@

# The files of a release. A copy of what cargo has built for today's Rust package saves compiling its dependencies again.
$(RELEASES)/%-source:
	rm -rf $@.part && mkdir -p $@.part/target/clients
	[ ! -d target/clients/rust-package ] || cp -a target/clients/rust-package $@.part/target/clients
	git archive $(call commit,$*) | tar -xm -C $@.part
	mv $@.part $@

# The last deb that made apt install a server, packed by its own script.
$(RELEASES)/0.1.4.deb: | $(RELEASES)/0.1.4-source
	scripts/install-deps --package
	ln -sfn "$(abspath .tools)" $|/.tools
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) CARGO_TARGET_DIR=target CARGO_BUILD_BUILD_DIR='{workspace-root}/target' \
	  $|/scripts/package $|/dist
	mv $|/dist/*.deb $@

# A quorum is upgraded from the first release. A primary and its replica are from each, unless BEFORE=v1.2.3 names one.
FIRST := 0.1.0
LAST := 0.1.19
BEFORE ?= 0.1.0 0.1.1 0.1.2 0.1.3 0.1.4 0.1.5 0.1.6 0.1.7 0.1.8 0.1.9 0.1.10 0.1.11 0.1.12 0.1.13 0.1.14 0.1.15 0.1.16 0.1.17 0.1.18 0.1.19
upgrade_from = REDIS_LOCK_MODULE_BEFORE="$(abspath $(RELEASES))/$(1)/$(LIBRARY)" scripts/test server -k upgrades_and_roll_backs $(call on,full)
test-upgrade: export REDIS_LOCK_MODULE_FIRST = $(abspath $(RELEASES))/$(FIRST)/$(LIBRARY)
test-upgrade: export REDIS_LOCK_MODULE_0_1_3 = $(abspath $(RELEASES))/0.1.3/$(LIBRARY)
test-upgrade: servers $(patsubst %,$(RELEASES)/%/$(LIBRARY),$(FIRST) 0.1.3 $(BEFORE)) ## Upgrade running servers from earlier releases, and roll back
	scripts/test server cli -k first_release $(call on,full)
	for release in $(BEFORE); do $(call upgrade_from,$$release) || exit; done

test-upgrade-quick: servers $(RELEASES)/$(LAST)/$(LIBRARY) ## Upgrade a primary and its replica from the last release, and roll back
	$(call upgrade_from,$(LAST))

# RELEASE=0.1.1 names the earlier one, and ONLY="tour. limits." some scenarios. Released packages run their own scenarios, all
# of which have an underscore in their names. For 0.1.1, the default server stands in for the three that they ask for.
RELEASE ?= $(LAST)
test-clients-released: RELEASED := $(RELEASES)/$(RELEASE)-source
test-clients-released: OLD_MODULE ?= $(abspath $(RELEASES))/$(RELEASE)/$(LIBRARY)
test-clients-released: export REDIS_LOCK_MODULE ?= $(RELEASE_MODULE)
test-clients-released: servers build $(RELEASES)/$(RELEASE)/$(LIBRARY) $(RELEASES)/$(RELEASE)-source ## Run the client packages on the last release's module, and the reverse
	scripts/install-deps --clients
	REDIS_LOCK_MODULE="$(OLD_MODULE)" python3 clients/conformance/run.py $(PACKAGES) --skip tests installs $(if $(BUILT),build) \
	  $(if $(COMMIT_$(RELEASE)),--old-module $(RELEASE)) $(if $(ONLY),--only $(ONLY))
	for name in default redis-7.0.15 redis-8.2.3 valkey-9.1.2; do ln -sfn "$(abspath .servers/default)" $(RELEASED)/$$name; done
	REDIS_LOCK_SERVERS="$(abspath $(RELEASED))" python3 $(RELEASED)/clients/conformance/run.py $(PACKAGES) --only $(or $(ONLY),_)

# Between them, these scenarios send each of the packages' commands, take a grant from a message and follow the server's limit.
test-clients-released-quick: ## Run a few scenarios of test-clients-released
	$(MAKE) --no-print-directory test-clients-released \
	  PACKAGES="python:threads@newest node:ioredis@newest go:go-redis@newest java:lettuce@newest rust:multiplexed@newest" \
	  ONLY="tour. cases_on_a_server limits. every_call_works waiter_starts_without"
