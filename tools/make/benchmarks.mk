# Measurements of instructions, stalls, memory and speed.

.PHONY: instructions stalls soak bench bench-smoke

# UPDATE=1 writes the counts to benches/baselines/instructions.json instead of comparing them.
instructions: servers ## Check instruction counts against the baseline
	scripts/install-deps --valgrind
	$(MAKE) --no-print-directory build
	python3 benches/run.py instruction-counts $(if $(UPDATE),--update)

# UPDATE=1 writes what is measured to benches/baselines/stalls.json.
stalls: servers ## Measure how long the module blocks the server
	$(MAKE) --no-print-directory build
	python3 benches/run.py stalls $(if $(UPDATE),--update)

# REDIS_LOCK_RESULTS names a file that gets a line for each tenth of the run on each server.
soak: servers ## Check for memory growth over ten million operations
	cargo build --release --locked
	python3 benches/run.py soak --server all

# PARTS="contention free --language Java" measures only these and keeps the other figures.
bench: servers ## Benchmark against other locks and update docs/benchmarks
	scripts/install-deps --valgrind --bench
	$(MAKE) --no-print-directory build
	python3 benches/run.py $(PARTS)

bench-smoke: servers ## Run every benchmark for one tiny round
	scripts/install-deps --valgrind --bench
	$(MAKE) --no-print-directory build
	python3 benches/run.py --smoke $(PARTS)

instructions stalls soak bench bench-smoke: export REDIS_LOCK_MODULE ?= $(RELEASE_MODULE)
