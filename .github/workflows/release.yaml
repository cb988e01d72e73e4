# A tag such as v1.2.3 makes a draft of a release and pushes images. packaging/RELEASING.md says what
# comes before and after.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency:
  group: release-${{ github.ref }}
  cancel-in-progress: false

jobs:
  version:
    name: The tag names the version
    runs-on: ubuntu-24.04
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version." >&2
            exit 1
          fi

  packages:
    name: Packages (${{ matrix.runner }})
    needs: version
    strategy:
      matrix:
        include:
          - runner: ubuntu-24.04
            targets: x86_64-unknown-linux-gnu x86_64-unknown-linux-musl
          - runner: ubuntu-24.04-arm
            targets: aarch64-unknown-linux-gnu aarch64-unknown-linux-musl
          - runner: macos-15
            targets: aarch64-apple-darwin
    runs-on: ${{ matrix.runner }}
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - if: runner.os == 'macOS'
        run: brew install redis
      # It brings rpmbuild, too.
      - run: scripts/install-deps --test-package
      - run: make package TARGETS="$TARGETS"
        env:
          TARGETS: ${{ matrix.targets }}
          REDIS_LOCK_STRICT_NOTICES: "1"
      - run: make test-package
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages-${{ matrix.runner }}
          path: dist/redis-lock*
          if-no-files-found: error

  clients:
    name: Archives of the client packages
    needs: version
    runs-on: ubuntu-24.04
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: make package-clients
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages-clients
          path: dist/redis?lock*
          if-no-files-found: error

  # Users build this target themselves, so it is not pushed.
  addon:
    name: The module added to ${{ matrix.base }}
    needs: version
    strategy:
      matrix:
        base: ["redis:8.8", "valkey/valkey:9.1"]
    runs-on: ubuntu-24.04
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Build the image, and start it
        run: |
          docker build --file packaging/docker/Dockerfile --target addon --build-arg BASE="$BASE" --tag trial .
          scripts/test-image trial --loadmodule /usr/lib/redis/modules/libredis_lock.so --appendonly yes --appendfsync always
        env:
          BASE: ${{ matrix.base }}

  release:
    name: Draft of the release
    needs: [packages, clients, addon]
    runs-on: ubuntu-24.04
    permissions:
      contents: write # the release
      id-token: write # the signature of the provenance
      attestations: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: dist
          merge-multiple: true
      - run: make sbom checksums
      - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32 # v4.1.0
        with:
          subject-checksums: dist/SHA256SUMS
      - run: gh release create "$TAG" --draft --verify-tag --title "$TAG" --notes-file CHANGELOG.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ github.ref_name }}

  # Each part of an image is built on a machine of its kind; `index` joins them.
  images:
    name: Image of ${{ matrix.server }} (${{ matrix.architecture }})
    needs: [packages, clients, addon]
    strategy:
      matrix:
        server: [redis, valkey]
        architecture: [amd64, arm64]
    runs-on: ${{ matrix.architecture == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Build the image, and start it
        run: |
          docker buildx create --use
          docker buildx build --file packaging/docker/Dockerfile --target "$SERVER" --load --tag trial .
          scripts/test-image trial
        env:
          SERVER: ${{ matrix.server }}
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      # Docker cannot load attestations, so this builds again, from the builder's cache of the same layers.
      - run: |
          docker buildx build --file packaging/docker/Dockerfile --target "$SERVER" \
            --provenance mode=max --sbom true --push \
            --tag "ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$SERVER-$ARCHITECTURE" .
        env:
          SERVER: ${{ matrix.server }}
          ARCHITECTURE: ${{ matrix.architecture }}

  index:
    name: Images for both architectures
    needs: images
    runs-on: ubuntu-24.04
    permissions: {packages: write}
    steps:
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: |
          for server in redis valkey; do
            image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$server
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          done
