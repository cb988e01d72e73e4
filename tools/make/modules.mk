# Tests of the modules on more servers, in other server modes, and under faults.

.PHONY: test-servers test-system test-long test-replicas test-configurations mode-io-threads mode-neighbour mode-tls
.PHONY: mode-cluster test-sample sample-valkey sample-debian sample-beyond-default sample-pairings valgrind torture
.PHONY: histories crossed test-failover fuzz mutants

test-servers: servers ## Run the quick tests on the intermediate server versions
	scripts/test server docs cli $(call on,quick)

test-system: servers ## Run the slow tests on every server
	scripts/test system $(call on,all)

test-long: ## Run the tests that are too slow for the gate, with a fresh seed
	.ci/run --long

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
test-sample: sample-valkey sample-debian mode-neighbour sample-beyond-default sample-pairings ## Run a sample of the tests on other servers and in modes
sample-valkey: servers
	scripts/test server --on valkey-9.1 unsupported --after-default
# Debian's Valkey has another allocator than the one that a module's calls of libc bind to. The doctor makes most of those calls.
sample-debian: servers
	scripts/test server -k operations::doctor --on valkey-8.1
# The second selection is one test that gives half of its events to Redis, and half to Valkey.
sample-beyond-default: servers
	scripts/test cli system --on valkey-9.1 unsupported --beyond-default --or system -k failover::costs::events --on valkey-9.1
sample-pairings: servers
	scripts/test server system --on redis-7.0 --after-default --or $(WITH_TLS) --or $(AS_CLUSTER) --or $(WITH_IO_THREADS) --or $(WITH_REPLICAS)

# This server allocates with libc, so that valgrind sees each allocation for itself. A debug build is
# too slow there for short leases, but only it can be made to panic.
# `failover::costs` runs alone: its leases are those of the manual, and expire if another test takes the cores.
valgrind: servers ## Run the tests of one server under valgrind
	scripts/install-deps --valgrind
	scripts/fetch-servers valkey-9.1.2
	scripts/test server -k panic_is_logged $(call on,valkey-9.1.2) --mode valgrind
	scripts/test system -k failover::costs:: $(call on,valkey-9.1.2) --mode valgrind --release
	scripts/test server system -k '^(?!failover::costs::)' $(call on,valkey-9.1.2) --mode valgrind --release --threads 2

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

# ONLY=Isolation tries only the mutants whose description matches this regular expression, and
# REDIS_LOCK_MUTANTS="engine quorum" only these groups of files.
mutants: ## List the faults in the lock logic that its unit and model tests would miss
	[ -x .tools/bin/cargo-mutants ] || \
	  cargo install --quiet --locked --debug --root .tools --version 27.1.0 cargo-mutants
	scripts/mutants $(if $(ONLY),--re '$(ONLY)')
