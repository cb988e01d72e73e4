# Everything a developer does here, each as one command. `make` alone lists the daily ones, and `make help-all` all of them.

# A pipe fails with any of its parts.
SHELL := /bin/bash
.SHELLFLAGS := -o pipefail -c
.DEFAULT_GOAL := help

TARGET := $(or $(CARGO_TARGET_DIR),target)
LIBRARY := libredis_lock.$(if $(filter Darwin,$(shell uname -s)),dylib,so)
SHA256SUM := $(if $(shell command -v sha256sum),sha256sum,shasum -a 256)
# The time that all files of a package carry: that of the last commit, and not of the build.
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
# Always the whole workspace, because another set of packages has other features and compiles the dependencies again.
BUILD_TESTS := cargo build --locked --workspace --lib --bins --tests
DEBUG_MODULE = $(abspath $(TARGET)/debug/$(LIBRARY))
# ON="redis-7.2 valkey-9.1" or ON=/path/to/server replaces the servers that a target tests.
on = --on $(or $(ON),$(REDIS_LOCK_SERVER),$(1))

.PHONY: help help-all run quorum build cli top check test test-system test-clients test-failover lint advisories servers torture histories fuzz soak test-replicas test-configurations valgrind instructions stalls bench package clean

DAILY := run quorum build cli check test lint test-clients package clean
# Prints the targets that are daily (1), or the others (0). The second argument is the width of the names.
list = awk -F ':.*\#\# ' '/^[a-z0-9-]+:.*\#\# / && (index(" $(DAILY) ", " " $$1 " ") > 0) == $(1) \
  { printf "  make %-$(2)s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

help: ## List the daily targets
	@echo "Daily targets:"; $(call list,1,14)
	@echo; echo "To check one client package: make check-python, check-node, check-go, check-java or check-rust."
	@echo "To see all other targets: make help-all."

help-all: ## List all targets
	@echo "Daily targets:"; $(call list,1,27)
	@echo; echo "Other targets:"; $(call list,0,27)

run: ## Build the module, start a server with it and show a short tour
	scripts/install-deps --check-server --check-cli
	$(MAKE) --no-print-directory build
	scripts/tour $(TARGET)/release/$(LIBRARY)

quorum: ## Build the module and show a quorum lock that survives a crash
	scripts/install-deps --check-server --check-cli
	$(MAKE) --no-print-directory build
	scripts/quorum $(TARGET)/release/$(LIBRARY)

build: ## Build the optimized modules
	cargo build --release --locked

.PHONY: build-tests
build-tests: ## Build the modules, the command and the tests without optimization
	scripts/install-deps
	$(BUILD_TESTS)

cli: ## Build the redis-lock command
	scripts/install-deps
	cargo build --release --locked --package redis-lock-cli --bin redis-lock
	ln -sf redis-lock $(TARGET)/release/redis-lock-top

top: cli

check: $(if $(STRICT),servers) ## Run the unit tests, and the quick tests on one server
	scripts/install-deps --test
	scripts/test unit server --fetch --complete $(call on,default)

.PHONY: check-python check-node check-go check-java check-rust
check-python: ## Run the Python package's linters and its own tests
check-node: ## Run the Node.js package's linters and its own tests
check-go: ## Run the Go package's linters and its own tests
check-java: ## Run the Java package's linters and its own tests
check-rust: ## Run the Rust package's linters and its own tests
check-python check-node check-go check-java check-rust: export REDIS_LOCK_MODULE ?= $(abspath $(TARGET)/release/$(LIBRARY))
check-python check-node check-go check-java check-rust: check-%:
	scripts/install-deps --$*
	scripts/fetch-servers --default
	$(MAKE) --no-print-directory build
	scripts/lint $* $(if $(filter java,$*),pmd) --under clients/$*
	python3 clients/conformance/run.py $*@newest --skip scenarios installs

# conda-forge's Rust links with a compiler of its own, unless it is told otherwise.
.PHONY: check-oldest-rust
check-oldest-rust: OLDEST_CARGO = PATH="$(CURDIR)/.tools/rust:$$PATH" RUSTFLAGS="-C linker=cc" CARGO_TARGET_DIR=$(TARGET)/oldest-rust cargo
check-oldest-rust: ## Check the workspace and the Rust package with the oldest supported Rust (needs micromamba)
	scripts/install-deps --oldest-rust
	$(OLDEST_CARGO) --version
	$(OLDEST_CARGO) check --locked --workspace --all-targets
	$(OLDEST_CARGO) check --locked --all-features --manifest-path clients/rust/Cargo.toml

# The server is the default one of `make servers` if that has run, or else the system's. ON="full unsupported" names those on which the long run repeats it.
test: $(if $(STRICT),servers) ## Run every test suite on one server
	scripts/install-deps --test --check-cli
	scripts/test unit server docs cli system --fetch --complete $(call on,default)

.PHONY: test-servers
test-servers: servers ## Run the quick tests on the intermediate server versions
	scripts/test server docs cli $(call on,quick)

test-system: servers ## Run the slow tests on every server
	scripts/test system $(call on,all)

# CLIENTS="redis-cli hiredis" and PACKAGES="python node" run only these. BUILT=1 says that `make build-clients` has just run.
test-clients: export REDIS_LOCK_MODULE ?= $(abspath $(TARGET)/release/$(LIBRARY))
test-clients: servers ## Run the client packages and the examples against real servers
	scripts/install-deps --clients
	$(MAKE) --no-print-directory build
	python3 clients/conformance/run.py $(PACKAGES) $(if $(BUILT),--skip build)
	python3 tests/clients/run.py $(CLIENTS) $(if $(BUILT),--no-build)

.PHONY: build-clients
build-clients: servers ## Build the client packages and examples without testing them
	scripts/install-deps --clients
	python3 clients/conformance/run.py $(PACKAGES) --skip scenarios tests installs
	python3 tests/clients/run.py $(CLIENTS) --build

.PHONY: build-clients-sample test-clients-sample
build-clients-sample: servers ## Download and build all that test-clients-sample needs
	scripts/install-deps --clients
	python3 clients/conformance/run.py --sample $(PACKAGES) --skip scenarios tests

test-clients-sample: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-clients-sample: servers build-tests ## Run each package's own tests, and each scenario on one of its clients
	scripts/install-deps --clients
	python3 clients/conformance/run.py --sample $(PACKAGES) $(if $(BUILT),--skip build)

.PHONY: test-clients-long test-packages-long test-examples-long test-packages-together
LONG_CLIENTS := test-packages-long test-examples-long test-packages-together
test-clients-long: test-packages-long test-examples-long ## Run every scenario on every version of the Redis clients, and 10,000 locks
$(LONG_CLIENTS): export REDIS_LOCK_MODULE ?= $(abspath $(TARGET)/release/$(LIBRARY))
$(LONG_CLIENTS): servers optimized-for-clients
test-packages-long: ## Run the part of test-clients-long that tests the packages
	python3 clients/conformance/run.py --long $(PACKAGES)
test-examples-long: ## Run the part of test-clients-long that tests the examples
	python3 tests/clients/run.py --long $(CLIENTS)
test-packages-together: ## Run the scenarios in which the five packages share locks
	python3 clients/conformance/run.py @newest --together

.PHONY: optimized-for-clients
optimized-for-clients:
	scripts/install-deps --clients
	$(MAKE) --no-print-directory build

# Maven's runs are too short to repay the optimising compiler.
check-java build-clients build-clients-sample test-clients test-clients-sample $(LONG_CLIENTS) test-schedules: export MAVEN_OPTS += -XX:TieredStopAtLevel=1 -XX:+UseSerialGC

.PHONY: test-schedules
test-schedules: export REDIS_LOCK_MODULE ?= $(abspath $(TARGET)/release/$(LIBRARY))
test-schedules: servers ## Run the client packages' long random-schedule tests
	scripts/install-deps --clients
	$(MAKE) --no-print-directory build
	python3 clients/conformance/run.py --long $(or $(PACKAGES),@newest go@race python@free-threaded) --only schedules. cancelled_at_any_moment

.PHONY: test-long
test-long: ## Run the tests that are too slow for the gate, with a fresh seed
	.ci/run --long

.PHONY: test-monitoring
test-monitoring: servers ## Check the alerts and the dashboard with a real Prometheus and redis_exporter
	scripts/install-deps --monitoring
	$(if $(REDIS_LOCK_MODULE),,$(MAKE) --no-print-directory build)
	python3 tests/monitoring/run.py

lint: ## Run every formatter, linter and type checker, and check licences
	scripts/install-deps --lint --fuzz
	cargo fmt --all --check
	scripts/lint
	cargo clippy --workspace --all-targets --locked -- -D warnings
	cargo fmt --manifest-path tests/interop/rslock/Cargo.toml --check
	cargo fmt --manifest-path benches/clients/rust/Cargo.toml --check
	scripts/fuzz --lint
	python3 benches/run.py --check
	scripts/import-cycles src cli/src $(filter-out crates/testkit/src,$(wildcard crates/*/src))
	.tools/hadolint --failure-threshold info packaging/docker/Dockerfile
	.tools/cargo-deny --locked check licenses bans sources

# The linters would download the rest by themselves, but the gate repeats a failed download and no linter.
.PHONY: setup-lint
setup-lint: ## Download what make lint needs
	scripts/install-deps --lint --fuzz
	for project in . fuzz clients/rust; do cargo fetch --quiet --locked --manifest-path $$project/Cargo.toml || exit; done

# By itself, because the list of faults is fetched anew each time, which takes the internet.
advisories: ## Check dependencies for security advisories
	scripts/install-deps --lint
	.tools/cargo-deny --locked check advisories

# STRICT=1 fails if a server of the list cannot be fetched.
servers: ## Fetch the test servers (most need micromamba)
	scripts/install-deps --test
	scripts/fetch-servers $(if $(STRICT),--strict)

# REDIS_LOCK_OPERATIONS says for how long, for all servers and for some ("100000
# valkey-9.1=1000000"), REDIS_LOCK_SEED repeats the choices of a run, and REDIS_LOCK_RESULTS names
# a file that gets a line for each class of faults and each server.
torture: export REDIS_LOCK_OPERATIONS ?= 100000
torture: servers ## Stress test with fault injection
	scripts/test system -k faults:: $(call on,all) --release --threads 1 --nocapture

# REDIS_LOCK_CONFIG="io-threads 4" is a setting for all servers; the other variables are those of `make torture`.
histories: export REDIS_LOCK_OPERATIONS ?= 100000
histories: servers ## Check long random histories of all servers, with lost replies and late requests
	scripts/test system -k history::mixed $(call on,all) --release --threads 2 --nocapture

# RUNS says how often each change is made, and REDIS_LOCK_SEED repeats the choices of a run.
.PHONY: crossed
crossed: export REDIS_LOCK_ROUNDS = $(or $(RUNS),10)
crossed: servers ## Test each lock type under each topology change
	scripts/test system -k faults::crossed $(call on,all) --release --threads 2 --nocapture

# RUNS says how often each failure is made. Each run spends most of its time waiting.
test-failover: export REDIS_LOCK_FAILOVERS = $(or $(RUNS),50)
test-failover: servers ## Repeat the failover tests
	scripts/test system -k failover::failures:: $(call on,redis-8.8 valkey-9.1) --threads 10
	scripts/test system -k failover::proof::stays_quiet $(call on,redis-8.8 valkey-9.1) --threads 4
	REDIS_LOCK_EVENTS=all scripts/test system -k failover::costs:: $(call on,redis-8.8 valkey-9.1) --threads 1
	REDIS_LOCK_HISTORIES=1000000 scripts/test unit -k failover::model
	REDIS_LOCK_FAILOVERS=1 scripts/test system -k ^failover:: $(call on,redis-8.8) --mode io-threads --threads 2

# REDIS_LOCK_FUZZ_SECONDS says for how long each target of fuzz/ runs. The other variables are those of
# `make torture`; there is a line for each target and each server.
fuzz: export REDIS_LOCK_OPERATIONS ?= 1000000
fuzz: REDIS_LOCK_FUZZ_SECONDS ?= 300
fuzz: servers ## Run the fuzzers, and send random commands to every server
	scripts/install-deps --fuzz
	scripts/fuzz -max_total_time=$(REDIS_LOCK_FUZZ_SECONDS)
	scripts/test system -k random_commands:: $(call on,all) --release --threads 2 --nocapture

# ONLY=Isolation tries only the mutants whose description matches this regular expression.
.PHONY: mutants
mutants: ## List the faults in the lock logic that its unit and model tests would miss
	[ -x .tools/bin/cargo-mutants ] || \
	  cargo install --quiet --locked --debug --root .tools --version 27.1.0 cargo-mutants
	scripts/mutants $(if $(ONLY),--re '$(ONLY)')

# REDIS_LOCK_RESULTS names a file that gets a line for each tenth of the run on each server.
soak: servers ## Check for memory growth over ten million operations
	cargo build --release --locked
	python3 benches/run.py soak --server all

# What runs in each mode. Faults, failovers and random commands set up their servers themselves.
IN_MODES := server system -k '^(?!faults::|failover::|random_commands::)'

WITH_REPLICAS = docs $(IN_MODES) $(call on,redis-8.8) --mode replicas
test-replicas: servers ## Run the tests with a replica attached to each server
	scripts/test $(WITH_REPLICAS)

# Each of these has crashed servers, made others crash them, or hidden locks.
# A new cluster waits two seconds before it serves, so many of those tests can run at once.
# With I/O threads, loading a module takes seconds on a busy machine, so few of those run at once.
DEFRAG := hz 500;activedefrag yes;active-defrag-ignore-bytes 1;active-defrag-cycle-max 5
WITH_IO_THREADS = $(IN_MODES) $(call on,redis-8.8) --mode io-threads --mode neighbour --threads 2 --config '$(DEFRAG)'
WITH_TLS = $(IN_MODES) $(call on,redis-7.0) --mode tls
AS_CLUSTER = $(IN_MODES) $(call on,valkey-9.1) --mode cluster --threads 24
.PHONY: mode-io-threads mode-neighbour mode-tls mode-cluster
test-configurations: mode-io-threads mode-neighbour mode-tls mode-cluster ## Run the tests with I/O threads, another module, TLS and cluster mode
mode-io-threads: servers
	scripts/test $(WITH_IO_THREADS)
mode-neighbour: servers
	scripts/test server -k '^(commands::(guard|multi_key|shared)|leases::timer|storage::full_server|quorum::locking)' $(call on,valkey-9.1) --mode neighbour
mode-tls: servers
	scripts/test $(WITH_TLS)
mode-cluster: servers
	scripts/test $(AS_CLUSTER)

# What the gate adds to `make test`. The stages `full-servers` and `modes` of the long run have every pairing.
.PHONY: test-sample sample-valkey sample-beyond-default sample-pairings
test-sample: sample-valkey mode-neighbour sample-beyond-default sample-pairings ## Run a sample of the tests on other servers and in modes
sample-valkey: servers
	scripts/test server --on valkey-9.1 unsupported --after-default
# The second selection is one test that gives half of its events to Redis, and half to Valkey.
sample-beyond-default: servers
	scripts/test cli system --on valkey-9.1 unsupported --beyond-default --or system -k failover::costs::events --on valkey-9.1
sample-pairings: servers
	scripts/test server system --on redis-7.0 --after-default --or $(WITH_TLS) --or $(AS_CLUSTER) --or $(WITH_IO_THREADS) --or $(WITH_REPLICAS)

# This server allocates with libc, so that valgrind sees each allocation for itself. A debug build is
# too slow there for short leases, but only it can be made to panic.
valgrind: servers ## Run the tests of one server under valgrind
	scripts/install-deps --valgrind
	scripts/fetch-servers valkey-9.1.2
	scripts/test server -k panic_is_logged $(call on,valkey-9.1.2) --mode valgrind
	scripts/test server system $(call on,valkey-9.1.2) --mode valgrind --release --threads 2

# UPDATE=1 writes the counts to benches/baselines/instructions.json instead of comparing them.
instructions: servers ## Check instruction counts against the baseline
	scripts/install-deps --valgrind
	$(MAKE) --no-print-directory build
	python3 benches/run.py instruction-counts $(if $(UPDATE),--update)

# UPDATE=1 writes what is measured to benches/baselines/stalls.json.
stalls: servers ## Measure how long the module blocks the server
	$(MAKE) --no-print-directory build
	python3 benches/run.py stalls $(if $(UPDATE),--update)

# PARTS="contention free --language Java" measures only these and keeps the other figures.
bench: servers ## Benchmark against other locks and update docs/benchmarks
	scripts/install-deps --valgrind --bench
	$(MAKE) --no-print-directory build
	python3 benches/run.py $(PARTS)

.PHONY: bench-smoke
bench-smoke: servers ## Run every benchmark for one tiny round
	scripts/install-deps --valgrind --bench
	$(MAKE) --no-print-directory build
	python3 benches/run.py --smoke $(PARTS)

instructions stalls soak bench bench-smoke: export REDIS_LOCK_MODULE ?= $(abspath $(TARGET)/release/$(LIBRARY))

.PHONY: checksums test-package test-arm64 test-oldest test-upgrade test-upgrade-quick sbom lint-package

# TARGETS="aarch64-unknown-linux-gnu x86_64-unknown-linux-musl" packs for other machines than this one.
package: ## Build the deb, the rpm and the tarball in dist/
	scripts/install-deps --package
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) scripts/package dist $(TARGETS)
	$(MAKE) --no-print-directory checksums

.PHONY: package-clients
package-clients: ## Pack the Python, Node.js, Java and Rust packages in dist/
	scripts/install-deps --package-clients
	scripts/package-clients dist

# A wheel's name has an underscore.
checksums: ## Write dist/SHA256SUMS
	cd dist && $(SHA256SUM) redis?lock* >SHA256SUMS

test-package: ## Check the packages in dist/
	scripts/install-deps --test-package
	cd dist && $(SHA256SUM) --check SHA256SUMS
	scripts/test-package dist

# The packages hold debug builds, so they stay out of dist/.
.PHONY: test-package-quick
test-package-quick: ## Pack the binaries of make test, and check the packages
	scripts/install-deps --test-package
	$(BUILD_TESTS)
	rm -rf $(TARGET)/packed && mkdir -p $(TARGET)/packed
	install --strip $(TARGET)/debug/{libredis_lock.so,libredis_quorum.so,redis-lock} $(TARGET)/packed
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
commit = $(or $(COMMIT_$(1)),$(1))

# The module of a release, a tag or a commit. tar -m makes the sources newer than what cargo has built from another one.
# RELEASES stays relative, because make cannot handle a space in the name of a target.
RELEASES := $(TARGET)/releases
$(RELEASES)/%/$(LIBRARY):
	source=$$(mktemp -d) && git archive $(call commit,$*) | tar -xm -C "$$source" && \
	  CARGO_PROFILE_DEV_DEBUG=false cargo build --locked --manifest-path "$$source/Cargo.toml" --target-dir $(RELEASES) && \
	  rm -r "$$source"
	mkdir -p $(@D) && mv $(RELEASES)/debug/$(subst lock,*,$(LIBRARY)) $(@D)

# A quorum is upgraded from the first release. A primary and its replica are from each, unless BEFORE=v1.2.3 names one.
FIRST := 0.1.0
LAST := 0.1.9
BEFORE ?= 0.1.0 0.1.1 0.1.2 0.1.3 0.1.4 0.1.5 0.1.6 0.1.7 0.1.8 0.1.9
upgrade_from = REDIS_LOCK_MODULE_BEFORE="$(abspath $(RELEASES))/$(1)/$(LIBRARY)" scripts/test server -k upgrades_and_roll_backs $(call on,full)
test-upgrade: export REDIS_LOCK_MODULE_FIRST = $(abspath $(RELEASES))/$(FIRST)/$(LIBRARY)
test-upgrade: export REDIS_LOCK_MODULE_0_1_3 = $(abspath $(RELEASES))/0.1.3/$(LIBRARY)
test-upgrade: servers $(patsubst %,$(RELEASES)/%/$(LIBRARY),$(FIRST) 0.1.3 $(BEFORE)) ## Upgrade running servers from earlier releases, and roll back
	scripts/test server cli -k first_release $(call on,full)
	for release in $(BEFORE); do $(call upgrade_from,$$release) || exit; done

test-upgrade-quick: servers $(RELEASES)/$(LAST)/$(LIBRARY) ## Upgrade a primary and its replica from the last release, and roll back
	$(call upgrade_from,$(LAST))

# The files of a release. A copy of what cargo has built for today's Rust package saves compiling its dependencies again.
$(RELEASES)/%-source:
	rm -rf $@.part && mkdir -p $@.part/target/clients
	[ ! -d target/clients/rust-package ] || cp -a target/clients/rust-package $@.part/target/clients
	git archive $(call commit,$*) | tar -xm -C $@.part
	mv $@.part $@

# RELEASE=0.1.1 names the earlier one, and ONLY="tour. limits." some scenarios. Released packages run their own scenarios, all
# of which have an underscore in their names. For 0.1.1, the default server stands in for the three that they ask for.
.PHONY: test-clients-released test-clients-released-quick
RELEASE ?= $(LAST)
test-clients-released: RELEASED := $(RELEASES)/$(RELEASE)-source
test-clients-released: OLD_MODULE ?= $(abspath $(RELEASES))/$(RELEASE)/$(LIBRARY)
test-clients-released: export REDIS_LOCK_MODULE ?= $(abspath $(TARGET)/release/$(LIBRARY))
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

# The Redis client that the Python package is tested with.
$(TARGET)/runbooks/redis: clients/python/requirements.txt
	python3 -m pip install --quiet --disable-pip-version-check --upgrade --target $(@D) $$(grep -o '^redis==[0-9.]*' $<)

.PHONY: setup-tests
setup-tests: servers $(TARGET)/runbooks/redis ## Download the servers and programs that the gate's tests need
	scripts/install-deps --partitions

# Without ON, each layout runs on one or two servers. ON=all runs each on every server.
.PHONY: test-runbooks
RUNBOOKS = PYTHONPATH=tools:clients/python:$(TARGET)/runbooks python3 tests/runbooks/run.py \
  "$(abspath $(RELEASES))" "$(abspath $(TARGET))/debug/redis-lock"
test-runbooks: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-runbooks: servers $(RELEASES)/0.1.1/$(LIBRARY) $(RELEASES)/$(LAST)/$(LIBRARY) $(TARGET)/runbooks/redis ## Follow the runbooks, the set-up page and the doctor's advice
	$(BUILD_TESTS)
	$(RUNBOOKS) --on $(ON)
	$(STOP_HOOK) --quick --on $(ON)

.PHONY: build-last-release test-runbooks-sample sample-runbooks sample-stop-hook
build-last-release: $(RELEASES)/$(LAST)/$(LIBRARY) ## Build the modules of the last release
test-runbooks-sample: sample-runbooks sample-stop-hook ## Follow the runbooks that guard data, one upgrade, and three stops with the hook
sample-runbooks sample-stop-hook: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
sample-runbooks: servers build-tests build-last-release $(TARGET)/runbooks/redis
	$(RUNBOOKS) --sample --on $(ON)
sample-stop-hook: servers build-tests
	$(STOP_HOOK) --sample --on $(ON)

.PHONY: test-stop-hook test-stop-matrix
STOP_HOOK = PYTHONPATH=tools python3 tests/runbooks/stop_hook.py "$(abspath $(TARGET))/debug/redis-lock"
test-stop-hook test-stop-matrix: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-stop-hook: test-stop-matrix $(RELEASES)/0.1.6-command ## Compare stops with and without the stop hook
	$(STOP_HOOK) --old "$(abspath $(RELEASES))/0.1.6-command" --on $(ON)

# ONLY="01/0/ never" runs some cells, and ALL=1 runs each on every layout and server.
test-stop-matrix: servers build-tests $(RELEASES)/0.1.7/$(LIBRARY) $(RELEASES)/0.1.7-command ## Stop every subset of a shard's hosts, with and without the hook
	cp $(RELEASES)/0.1.7-command $(RELEASES)/0.1.7/redis-lock
	PYTHONPATH=tools python3 tests/runbooks/stop_matrix.py "$(abspath $(TARGET))/debug/redis-lock" "$(abspath $(RELEASES))/0.1.7" \
	  $(if $(ALL),--all) $(if $(ONLY),-k $(ONLY))

# The redis-lock command of a release.
$(RELEASES)/%-command:
	source=$$(mktemp -d) && git archive $(call commit,$*) | tar -xm -C "$$source" && \
	  CARGO_PROFILE_DEV_DEBUG=false cargo build --locked --manifest-path "$$source/Cargo.toml" --target-dir $(RELEASES) -p redis-lock-cli --bin redis-lock && \
	  rm -r "$$source"
	mv $(RELEASES)/debug/redis-lock $@

# These three need root, or sudo. SEEDS=1-25 runs a long history of each layout for each seed, LAYOUTS="sentinel quorum3" only these.
.PHONY: test-partitions test-partitions-sample gaps
AS_ROOT = $(if $(filter 0,$(shell id -u)),,sudo --preserve-env env "PATH=$$PATH:/usr/sbin:/sbin" "HOME=$$HOME" "PYTHONPATH=$$PYTHONPATH")
test-partitions gaps: export REDIS_LOCK_MODULE ?= $(abspath $(TARGET)/release/$(LIBRARY))
test-partitions test-partitions-sample gaps test-gate: export PYTHONPATH = $(CURDIR)/tools:$(CURDIR)/clients/python:$(abspath $(TARGET))/runbooks
test-partitions: servers $(TARGET)/runbooks/redis ## Check histories under real network partitions, as root
	scripts/install-deps --partitions
	$(MAKE) --no-print-directory build
	$(AS_ROOT) python3 tests/partitions/run.py $(if $(SEEDS),--seeds $(SEEDS)) $(if $(LAYOUTS),--layouts $(LAYOUTS))

test-partitions-sample: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-partitions-sample: setup-tests build-tests ## Check one such history under Sentinel and one of a quorum, as root
	$(AS_ROOT) python3 tests/partitions/run.py --sample

gaps: servers $(TARGET)/runbooks/redis ## Measure the pause after the loss of a server, beside etcd, as root
	scripts/install-deps --partitions --bench
	$(MAKE) --no-print-directory build
	$(AS_ROOT) python3 tests/partitions/gaps.py

# The last deb that made apt install a server, packed by its own script.
$(RELEASES)/0.1.4.deb: | $(RELEASES)/0.1.4-source
	scripts/install-deps --package
	ln -sfn "$(abspath .tools)" $|/.tools
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) CARGO_TARGET_DIR=target $|/scripts/package $|/dist
	mv $|/dist/*.deb $@

# PACKAGE=FILE tests this deb instead of a new one, EARLIER=FILE is that of 0.1.4, and ONLY="TLS jobs" runs some cases.
.PHONY: test-host
EARLIER ?= $(RELEASES)/0.1.4.deb
test-host: export PYTHONPATH = $(CURDIR)/tools
test-host: $(EARLIER) $(if $(PACKAGE),,package) ## Follow the operator's pages on Debian hosts under systemd, as root
	scripts/install-deps --host
	$(AS_ROOT) python3 tests/host/run.py $(TARGET)/debian-12 \
	  $(or $(PACKAGE),dist/redis-lock_$$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)-1_$$(dpkg --print-architecture).deb) \
	  $(EARLIER) $(if $(ONLY),-k $(ONLY))

# COMMIT=77c9c2d tries that commit instead of HEAD.
.PHONY: test-bare test-scripts
test-bare: ## Follow the README on a minimal Debian 13, as root
	scripts/install-deps --bare
	mkdir -p $(TARGET) && git archive --output $(TARGET)/bare-source.tar $(or $(COMMIT),HEAD)
	$(AS_ROOT) python3 tests/newcomer/trial.py $(TARGET)/debian-13 $(TARGET)/bare-source.tar "$$(rustc --print sysroot)"

# COMMIT=f6ac935 tries that commit instead of the working tree, and ONLY="quorum volume" runs some cases.
.PHONY: test-images
test-images: export PYTHONPATH = $(CURDIR)/tools
test-images: servers $(if $(COMMIT),$(RELEASES)/$(COMMIT)-source) ## Build the images on stand-in bases, and run them and the Compose files, as root
	scripts/install-deps --images
	mkdir -p $(TARGET)/images
	cargo vendor --quiet --locked $(if $(COMMIT),--manifest-path $(RELEASES)/$(COMMIT)-source/Cargo.toml) $(TARGET)/images/crates >/dev/null
	$(AS_ROOT) python3 tests/images/run.py $(TARGET)/images $(if $(COMMIT),--commit $(COMMIT)) $(if $(ONLY),-k $(ONLY))

test-scripts: ## Test the checks and advice of make run and make test on mocked systems
	python3 tests/newcomer/test_scripts.py

.PHONY: test-gate
test-gate: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-gate: servers build-tests $(TARGET)/runbooks/redis ## Test the gate's sample, and its rules for repeats with planted failures
	python3 -m unittest discover --start-directory tests/gate

sbom: ## Generate a CycloneDX SBOM in dist/
	[ -x .tools/bin/cargo-cyclonedx ] || \
	  cargo install --quiet --locked --root .tools --version 0.5.10 cargo-cyclonedx
	.tools/bin/cargo-cyclonedx cyclonedx --format json --spec-version 1.5 --override-filename sbom
	install -D -m 644 sbom.json dist/redis-lock.cdx.json
	install -D -m 644 cli/sbom.json dist/redis-lock-cli.cdx.json
	rm sbom.json */sbom.json */*/sbom.json

lint-package: ## Lint the files under packaging/ and .github/
	scripts/install-deps --lint
	.tools/actionlint
	.tools/zizmor --offline --quiet .github
	.tools/docker-compose --file packaging/docker/addon.yaml config --quiet
	.tools/docker-compose --file packaging/docker/compose.yaml config --quiet
	.tools/docker-compose --file packaging/docker/quorum.yaml config --quiet
	.tools/kubernetes-validate/bin/python packaging/kubernetes/check.py packaging/kubernetes/*.yaml
	promtool check rules packaging/prometheus/alerts.yaml
	promtool test rules packaging/prometheus/alerts_test.yaml

clean: ## Remove build output, but keep the fetched servers
	cargo clean
	rm -rf dist
