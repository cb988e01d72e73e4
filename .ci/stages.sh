# shellcheck shell=bash disable=SC2034 # .ci/run reads the variables.
# What each stage runs. docs/contributing/testing.md describes the stages.

# These download and build. The stages after them need no network, apart from the linters.
preparations=(setup build build-last-release setup-lint build-clients)
gate=(lint test sample scripts partitions upgrade runbooks clients)
long=(
  test full-servers servers newest-server modes valgrind long-fuzz instructions
  releases runbooks stop-hook partitions lifetime monitoring
  clients-python clients-node clients-go clients-java clients-rust mixed-clients examples released-clients
  benchmarks package host bare images
)

# The preparations that a stage of the gate needs when it runs alone.
needs_of() { # STAGE
  case $1 in
    lint) echo setup-lint ;;
    test | sample | scripts | partitions) echo setup build ;;
    upgrade | runbooks) echo setup build build-last-release ;;
    clients) echo setup build build-clients ;;
  esac
}

# Their runners cannot repeat a single test, so the gate repeats the whole stage. The runners of the
# other stages follow tools/testkit/repeats.py, and the linters are never repeated.
is_repeated_whole() { [[ " ${preparations[*]} scripts " == *" $1 "* ]]; }

gate_stage() { # STAGE
  case $1 in
    setup) make setup-tests ;;
    build) make build-tests ;;
    build-last-release) make build-last-release ;;
    setup-lint) make setup-lint ;;
    build-clients) make build-clients-sample ;;
    lint) make --keep-going lint lint-package ;;
    test) isolated make test ;;
    sample) isolated make --keep-going test-sample ;;
    scripts) isolated make --keep-going test-scripts test-gate ;;
    upgrade) isolated make test-upgrade-quick ;;
    runbooks) isolated make --keep-going test-runbooks-sample ;;
    # Each history makes its own namespaces, for which an ordinary user needs sudo.
    partitions) make test-partitions-sample ;;
    clients) isolated make test-clients-sample BUILT=1 ;;
  esac
}

# The packages work, and the same files give the same packages.
check_packages() {
  local packed
  scripts/install-deps --test-package && rm -rf dist && make package test-package && ls dist/*.{deb,rpm,tar.gz} &&
    packed=$(cat dist/SHA256SUMS) && make package && diff dist/SHA256SUMS - <<<"$packed"
}

# Runs suites on further servers, without what the stage `test` has run.
on_further_servers() { make servers && scripts/test --after-default "$@"; }

long_stage() { # STAGE
  case $1 in
    test) make test ;;
    full-servers) on_further_servers server docs cli system --on full unsupported ;;
    servers) on_further_servers server docs cli --on quick ;;
    newest-server) on_further_servers server docs cli --fetch --on redis-8.10 ;;
    modes) make --keep-going test-configurations test-replicas ;;
    valgrind) make valgrind ;;
    long-fuzz) make fuzz REDIS_LOCK_FUZZ_SECONDS=60 REDIS_LOCK_OPERATIONS=100000 ;;
    instructions) make instructions ;;
    releases) make test-upgrade ;;
    runbooks) make test-runbooks ;;
    stop-hook) make test-stop-hook ;;
    partitions) make test-partitions ;;
    lifetime) make test-lifetime ;;
    monitoring) make test-monitoring ;;
    # These three lines are `make test-clients-long`, which takes hours in one piece.
    clients-*) make test-packages-long PACKAGES="${1#clients-}" ;;
    mixed-clients) make test-packages-together ;;
    examples) make test-examples-long ;;
    released-clients) make test-clients-released-quick ;;
    benchmarks) make bench-smoke ;;
    package) check_packages ;;
    host) make test-host ;;
    bare) make test-bare ;;
    images) make test-images ;;
  esac
}
