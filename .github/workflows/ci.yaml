name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two start the long run.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions: {}

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  LONG: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'yes' || '' }}
  # The Rust whose clippy and rustfmt must pass. It is fixed, so that a new lint cannot stop a release.
  LINT_RUST: "1.100.1"

jobs:
  list:
    name: List the stages
    runs-on: ubuntu-24.04
    permissions: {contents: read}
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        run: echo "stages=$(.ci/run ${LONG:+--long} --list | jq --raw-input . | jq --slurp --compact-output .)" >>"$GITHUB_OUTPUT"

  stages:
    name: ${{ matrix.stage }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    runs-on: ubuntu-24.04
    # The `env` context is not available here.
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 180 || 40 }}
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The upgrade tests build the last release.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      # The runner's are too old. Go fetches the release that a go.mod asks for.
      - run: |
          micromamba create --yes --channel conda-forge --prefix "$RUNNER_TEMP/languages" python=3.15 pip nodejs=26 openjdk=25
          echo "$RUNNER_TEMP/languages/bin" >>"$GITHUB_PATH"
          echo "JAVA_HOME=$RUNNER_TEMP/languages/lib/jvm" >>"$GITHUB_ENV"
      # conda-forge has no Maven 3.10, so the runner's older Maven fetches it.
      - run: |
          mvn --quiet --batch-mode dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory="$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
        working-directory: ${{ runner.temp }}
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        id: servers
        with:
          path: .servers
          key: servers-${{ hashFiles('tools/servers.toml', 'scripts/fetch-servers') }}
      # Debian's servers come through the apt of a Debian, and then run on any Linux.
      - if: steps.servers.outputs.cache-hit != 'true'
        run: |
          docker run --rm --user "$(id -u)" --volume "$PWD:/source" python:3.15-slim-trixie /source/scripts/fetch-servers
          scripts/fetch-servers --strict
      - if: matrix.stage != 'test'
        run: |
          rustup toolchain install "$LINT_RUST" --profile minimal --component clippy,rustfmt --no-self-update
          rustup default "$LINT_RUST"
      # A newcomer installs the current Rust, which the runner may not have yet.
      - if: matrix.stage == 'test'
        run: |
          rustup update stable --no-self-update
          rustup default stable
      - id: rust
        run: echo "version=$(rustc --version | cut -d ' ' -f 2)" >>"$GITHUB_OUTPUT"
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: |
            ~/.cargo/registry
            ~/.m2
            ~/.npm
            ~/go/pkg/mod
            .tools
            target
          key: ${{ matrix.stage }}-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', 'scripts/install-deps', 'scripts/deps/*', 'clients/conformance/packages/*') }}
          restore-keys: ${{ matrix.stage }}-${{ steps.rust.outputs.version }}-
      # Ubuntu denies an ordinary user the namespace in which the gate's tests have only loopback.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run ${LONG:+--long} "$STAGE"
        env:
          STAGE: ${{ matrix.stage }}
          CARGO_INCREMENTAL: "0"

  packages:
    name: Packages for ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: ARM64, runner: ubuntu-24.04-arm, targets: aarch64-unknown-linux-gnu}
          - {name: Alpine, runner: ubuntu-24.04, targets: x86_64-unknown-linux-musl}
          - {name: macOS, runner: macos-15, targets: aarch64-apple-darwin}
    runs-on: ${{ matrix.runner }}
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - if: runner.os == 'macOS'
        run: brew install redis
      - run: rustup update stable --no-self-update && rustup default stable
      # It brings rpmbuild, too.
      - run: scripts/install-deps --test-package
      - run: make package TARGETS="$TARGETS"
        env:
          TARGETS: ${{ matrix.targets }}
      - run: make test-package
