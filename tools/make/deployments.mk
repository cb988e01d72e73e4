# Tests of whole deployments: runbooks, the stop hook, partitions, monitoring, hosts and images.

.PHONY: test-runbooks build-last-release test-runbooks-sample sample-runbooks sample-stop-hook test-stop-hook
.PHONY: test-stop-matrix test-partitions test-partitions-sample test-lifetime gaps test-monitoring test-host test-bare test-images

# Without ON, each layout runs on one or two servers. ON=all runs each on every server.
RUNBOOKS = PYTHONPATH=tools:clients/python:$(TARGET)/runbooks python3 tests/runbooks/run.py \
  "$(LAST_FOLDER)" "$(ARTIFACTS)/debug/redis-lock"
test-runbooks: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-runbooks: servers $(RELEASES)/$(LAST)/$(LIBRARY) $(TARGET)/runbooks/redis ## Follow the runbooks, the set-up page and the doctor's advice
	$(BUILD_TESTS)
	$(RUNBOOKS) --on $(ON)
	$(STOP_HOOK) --quick --on $(ON)

build-last-release: $(RELEASES)/$(LAST)/$(LIBRARY) ## Build the modules of the last release
test-runbooks-sample: sample-runbooks sample-stop-hook ## Follow the runbooks that guard data, one upgrade, and four stops with the hook
sample-runbooks sample-stop-hook: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
sample-runbooks: servers build-tests build-last-release $(TARGET)/runbooks/redis
	$(RUNBOOKS) --sample --on $(ON)
sample-stop-hook: servers build-tests
	$(STOP_HOOK) --sample --on $(ON)

STOP_HOOK = PYTHONPATH=tools python3 tests/runbooks/stop_hook.py "$(ARTIFACTS)/debug/redis-lock"
test-stop-hook test-stop-matrix: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-stop-hook: test-stop-matrix $(RELEASES)/$(LAST)-command ## Compare stops with and without the stop hook
	$(STOP_HOOK) --old "$(LAST_FOLDER)-command" --on $(ON)

# ONLY="01/0/ never" runs some cells, and ALL=1 runs each on every layout and server.
test-stop-matrix: servers build-tests $(RELEASES)/$(LAST)/$(LIBRARY) $(RELEASES)/$(LAST)-command ## Stop every subset of a shard's hosts, with and without the hook
	cp $(RELEASES)/$(LAST)-command $(RELEASES)/$(LAST)/redis-lock
	PYTHONPATH=tools python3 tests/runbooks/stop_matrix.py "$(ARTIFACTS)/debug/redis-lock" "$(LAST_FOLDER)" \
	  $(if $(ALL),--all) $(if $(ONLY),-k $(ONLY))

# These four need root, or sudo. SEEDS=1-25 runs a long history of each layout for each seed, LAYOUTS="sentinel quorum3" only these.
AS_ROOT = $(if $(filter 0,$(shell id -u)),,sudo --preserve-env env "PATH=$$PATH:/usr/sbin:/sbin" "HOME=$$HOME" "PYTHONPATH=$$PYTHONPATH")
test-partitions gaps: export REDIS_LOCK_MODULE ?= $(RELEASE_MODULE)
test-partitions test-partitions-sample test-lifetime gaps test-gate: export PYTHONPATH = $(CURDIR)/tools:$(CURDIR)/clients/python:$(abspath $(TARGET))/runbooks
test-partitions: servers $(TARGET)/runbooks/redis ## Check histories under real network partitions, as root
	scripts/install-deps --partitions
	$(MAKE) --no-print-directory build
	$(AS_ROOT) python3 tests/partitions/run.py $(if $(SEEDS),--seeds $(SEEDS)) $(if $(LAYOUTS),--layouts $(LAYOUTS))

test-partitions-sample: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-partitions-sample: setup-tests build-tests ## Check four such histories under Sentinel and one of a quorum, as root
	$(AS_ROOT) python3 tests/partitions/run.py --sample

test-lifetime: export REDIS_LOCK_MODULE ?= $(DEBUG_MODULE)
test-lifetime: setup-tests build-tests build-last-release ## Install, upgrade, reboot, crash, cut and roll back under load, as root
	$(AS_ROOT) python3 tests/partitions/lifetime.py "$(LAST_FOLDER)" "$(ARTIFACTS)/debug/redis-lock" $(LAYOUTS)

gaps: servers $(TARGET)/runbooks/redis ## Measure the pause after the loss of a server, beside etcd, as root
	scripts/install-deps --partitions --bench
	$(MAKE) --no-print-directory build
	$(AS_ROOT) python3 tests/partitions/gaps.py

test-monitoring: servers ## Check the alerts and the dashboard with a real Prometheus and redis_exporter
	scripts/install-deps --monitoring
	$(if $(REDIS_LOCK_MODULE),,$(MAKE) --no-print-directory build)
	REDIS_LOCK_MODULE="$(or $(REDIS_LOCK_MODULE),$(RELEASE_MODULE))" python3 tests/monitoring/run.py

# PACKAGE=FILE tests this deb instead of a new one, and ONLY="TLS jobs" runs some cases.
test-host: export PYTHONPATH = $(CURDIR)/tools
test-host: $(RELEASES)/$(LAST).deb $(if $(PACKAGE),,package) ## Follow the operator's pages on Debian hosts under systemd, as root
	scripts/install-deps --host
	$(AS_ROOT) python3 tests/host/run.py $(TARGET)/debian-12 \
	  $(or $(PACKAGE),dist/redis-lock_$$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)-1_$$(dpkg --print-architecture).deb) \
	  $(RELEASES)/$(LAST).deb $(if $(ONLY),-k $(ONLY))

# COMMIT=25d18ef tries that commit instead of HEAD.
test-bare: ## Follow the README on a minimal Debian 13, as root
	scripts/install-deps --bare
	mkdir -p $(TARGET) && git archive --output $(TARGET)/bare-source.tar $(or $(COMMIT),HEAD)
	$(AS_ROOT) python3 tests/newcomer/trial.py $(TARGET)/debian-13 $(TARGET)/bare-source.tar "$$(rustc --print sysroot)"

# COMMIT=25d18ef tries that commit instead of the working tree, and ONLY="quorum volume" runs some cases.
test-images: export PYTHONPATH = $(CURDIR)/tools
test-images: servers $(if $(COMMIT),$(RELEASES)/$(COMMIT)-source) ## Build the images on stand-in bases, and run them and the Compose files, as root
	scripts/install-deps --images
	mkdir -p $(TARGET)/images
	cargo vendor --quiet --locked $(if $(COMMIT),--manifest-path $(RELEASES)/$(COMMIT)-source/Cargo.toml) $(TARGET)/images/crates >/dev/null
	$(AS_ROOT) python3 tests/images/run.py $(TARGET)/images $(if $(COMMIT),--commit $(COMMIT)) $(if $(ONLY),-k $(ONLY))
