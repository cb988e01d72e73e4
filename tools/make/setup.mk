# What the other targets download or build first.

.PHONY: servers build-tests setup-lint setup-tests

# STRICT=1 fails if a server of the list cannot be fetched.
servers: ## Fetch the test servers (most need micromamba)
	scripts/install-deps --test
	scripts/fetch-servers $(if $(STRICT),--strict)

build-tests: ## Build the modules, the command and the tests without optimization
	scripts/install-deps
	$(BUILD_TESTS)

# The linters would download the rest by themselves, but the gate repeats a failed download and no linter.
setup-lint: ## Download what make lint needs
	scripts/install-deps --lint --fuzz
	for project in . fuzz clients/rust; do cargo fetch --quiet --locked --manifest-path $$project/Cargo.toml || exit; done

# The Redis client that the Python package is tested with.
$(TARGET)/runbooks/redis: clients/python/requirements.txt
	python3 -m pip install --quiet --disable-pip-version-check --upgrade --target $(@D) $$(grep -o '^redis==[0-9.]*' $<)

setup-tests: servers $(TARGET)/runbooks/redis ## Download the servers and programs that the gate's tests need
	scripts/install-deps --partitions
