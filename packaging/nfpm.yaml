# The packages for Debian, Red Hat and Alpine. scripts/package lays out the files in ${TREE}.
name: redis-lock
arch: ${ARCH}
version: ${VERSION}
release: "1"
section: database
priority: optional
maintainer: redis-lock contributors <redis-lock@packages.invalid>
license: MIT
description: |-
  native lock commands for Redis and Valkey
  A server module that gives Redis and Valkey lock commands: to take a lock, to
  wait for it in a fair queue, to renew it and to release it is one command each.
  The lock is a plain key with a time to live, and every grant has a fencing
  token that a database can check.
  .
  The module is installed in /usr/lib/redis/modules and no server loads it by
  itself: a loadmodule line in the configuration of the server does.
  .
  The package also has the redis-lock command, which runs jobs under a lock,
  shows and frees locks, and carries out planned failovers.
contents:
  - src: ${TREE}
    dst: /
    type: tree
    expand: true
  - src: ${DEBIAN}
    dst: /
    type: tree
    expand: true
    packager: deb
overrides:
  deb:
    depends: [libc6 (>= 2.28)]
    recommends: ["redis-server (>= 5:7.0) | valkey-server (>= 8.1)"]
  rpm:
    depends: [libc.so.6(GLIBC_2.28)(64bit)]
