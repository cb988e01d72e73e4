# Checks that `make lint` leaves out, and tests of the scripts and of the gate.

.PHONY: advisories lint-package test-scripts test-gate

# By itself, because the list of faults is fetched anew each time, which takes the internet.
advisories: ## Check dependencies for security advisories
	scripts/install-deps --lint
	.tools/cargo-deny --locked --workspace check advisories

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

test-scripts: ## Test the checks and advice of make run and make test on mocked systems
	python3 tests/newcomer/test_scripts.py
	python3 tests/newcomer/test_paths.py

test-gate: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-gate: servers build-tests $(TARGET)/runbooks/redis ## Test the gate's sample, and its rules for repeats with planted failures
	python3 -m unittest discover --start-directory tests/gate
