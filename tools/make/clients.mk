# Builds and tests of the client packages and the examples.

.PHONY: build-clients build-clients-sample test-clients-sample test-clients-long test-packages-long test-examples-long
.PHONY: test-packages-together optimized-for-clients test-schedules

build-clients: servers ## Build the client packages and examples without testing them
	scripts/install-deps --clients
	python3 clients/conformance/run.py $(PACKAGES) --skip scenarios tests installs
	python3 tests/clients/run.py $(CLIENTS) --build

build-clients-sample: servers ## Download and build all that test-clients-sample needs
	scripts/install-deps --clients
	python3 clients/conformance/run.py --sample $(PACKAGES) --skip scenarios tests

test-clients-sample: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-clients-sample: servers build-tests ## Run each package's own tests, and each scenario on one of its clients
	scripts/install-deps --clients
	python3 clients/conformance/run.py --sample $(PACKAGES) $(if $(BUILT),--skip build)

LONG_CLIENTS := test-packages-long test-examples-long test-packages-together
test-clients-long: test-packages-long test-examples-long ## Run every scenario on every version of the Redis clients, and 10,000 locks
$(LONG_CLIENTS): export REDIS_LOCK_MODULE ?= $(RELEASE_MODULE)
$(LONG_CLIENTS): servers optimized-for-clients
test-packages-long: ## Run the part of test-clients-long that tests the packages
	python3 clients/conformance/run.py --long $(PACKAGES)
test-examples-long: ## Run the part of test-clients-long that tests the examples
	python3 tests/clients/run.py --long $(CLIENTS)
test-packages-together: ## Run the scenarios in which the five packages share locks
	python3 clients/conformance/run.py @newest --together

optimized-for-clients:
	scripts/install-deps --clients
	$(MAKE) --no-print-directory build

# Maven's runs are too short to repay the optimising compiler.
check-java build-clients build-clients-sample test-clients test-clients-sample $(LONG_CLIENTS) test-schedules: export MAVEN_OPTS += -XX:TieredStopAtLevel=1 -XX:+UseSerialGC

test-schedules: export REDIS_LOCK_MODULE ?= $(RELEASE_MODULE)
test-schedules: servers ## Run the client packages' long random-schedule tests
	scripts/install-deps --clients
	$(MAKE) --no-print-directory build
	python3 clients/conformance/run.py --long $(or $(PACKAGES),@newest go@race python@free-threaded) --only schedules. cancelled_at_any_moment
