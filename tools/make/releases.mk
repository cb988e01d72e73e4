# Builds of the last release, and tests of upgrades from it.

.PHONY: test-upgrade test-upgrade-quick test-clients-released test-clients-released-quick

# The last release, and its tag or commit.
LAST := 0.2.0
LAST_COMMIT := a7d1f0c5
commit = $(if $(filter $(LAST),$(1)),$(LAST_COMMIT),$(1))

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

# The deb of the last release, packed by its own script.
$(RELEASES)/$(LAST).deb: | $(RELEASES)/$(LAST)-source
	scripts/install-deps --package
	ln -sfn "$(abspath .tools)" $|/.tools
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) CARGO_TARGET_DIR=target CARGO_BUILD_BUILD_DIR='{workspace-root}/target' \
	  $|/scripts/package $|/dist
	mv $|/dist/*.deb $@

LAST_FOLDER = $(abspath $(RELEASES))/$(LAST)
UPGRADE = REDIS_LOCK_LAST_RELEASE="$(LAST_FOLDER)" scripts/test server -k last_release -k upgrades_and_roll_backs
test-upgrade: servers $(RELEASES)/$(LAST)/$(LIBRARY) ## Upgrade running servers from the last release, and roll back
	$(UPGRADE) $(call on,full)

test-upgrade-quick: servers $(RELEASES)/$(LAST)/$(LIBRARY) ## Run test-upgrade on one server
	$(UPGRADE) $(call on,default)

# ONLY="tour. limits." names some scenarios. The released packages run their own scenarios, all of which have an underscore in their names.
test-clients-released: export REDIS_LOCK_MODULE ?= $(RELEASE_MODULE)
test-clients-released: servers build $(RELEASES)/$(LAST)/$(LIBRARY) $(RELEASES)/$(LAST)-source ## Run the client packages on the last release's module, and the reverse
	scripts/install-deps --clients
	REDIS_LOCK_MODULE="$(LAST_FOLDER)/$(LIBRARY)" python3 clients/conformance/run.py $(PACKAGES) --skip tests installs $(if $(BUILT),build) \
	  $(if $(ONLY),--only $(ONLY))
	REDIS_LOCK_SERVERS="$(or $(REDIS_LOCK_SERVERS),$(abspath .servers))" \
	  python3 $(RELEASES)/$(LAST)-source/clients/conformance/run.py $(PACKAGES) --only $(or $(ONLY),_)

# Between them, these scenarios send each of the packages' commands, take a grant from a message and follow the server's limit.
test-clients-released-quick: ## Run a few scenarios of test-clients-released
	$(MAKE) --no-print-directory test-clients-released \
	  PACKAGES="python:threads@newest node:ioredis@newest go:go-redis@newest java:lettuce@newest rust:multiplexed@newest" \
	  ONLY="tour. cases_on_a_server limits. every_call_works waiter_starts_without"
