# The package for Alpine. scripts/package lays out the files in ${TREE}.
name: redis-lock
arch: ${ARCH}
version: ${VERSION}
release: "1"
maintainer: redis-lock contributors <redis-lock@packages.invalid>
license: MIT
description: native lock commands for Redis and Valkey
contents:
  - src: ${TREE}
    dst: /
    type: tree
    expand: true
