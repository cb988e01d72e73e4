# The root of the project is the build context. docs/operate/deployment.md explains the three targets.
#
# Your own image, with the module's files added:
#
#   docker build --file packaging/docker/Dockerfile --target addon --build-arg BASE=redis:8.8 --tag redis-with-lock .
#
# A new server for locks, without data:
#
#   docker build --file packaging/docker/Dockerfile --target redis --tag redis-lock .
#   docker build --file packaging/docker/Dockerfile --target valkey --tag valkey-lock .

ARG BASE=redis:8.2

FROM rust:1.100-bookworm AS build
# The version of libclang is that of Debian 12; the bindings do not depend on it.
# hadolint ignore=DL3008
RUN apt-get update \
  && apt-get install --yes --no-install-recommends libclang-dev python3 \
  && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
# A checkout can have any modes and line endings, so this step sets both.
RUN cargo build --release --locked \
  && cargo build --release --locked --package redis-lock-cli --bin redis-lock \
  && install -D -t /out/modules target/release/libredis_lock.so target/release/libredis_quorum.so \
  && install -D -t /out/bin target/release/redis-lock \
  && ln -s redis-lock /out/bin/redis-lock-top \
  && install -D -t /out/share packaging/docker/entrypoint \
  && install -m 644 -t /out/share packaging/quorum.conf \
  && install -m 644 -t /out packaging/docker/lock.conf \
  && python3 scripts/collect-notices /out/doc/licenses \
  && install -m 644 -t /out/doc LICENSE \
  && sed -i 's/\r$//' /out/share/* /out/lock.conf

# Adds files and nothing else, so the base keeps its entry point, command, user and modules.
FROM ${BASE} AS addon
COPY --from=build /out/modules/ /usr/lib/redis/modules/
COPY --from=build /out/bin/ /usr/local/bin/
COPY --from=build /out/doc/ /usr/share/doc/redis-lock/
# The server must be able to load the module. The second module does not exist, which ends the server.
# hadolint ignore=DL4006
RUN trial=$(mktemp -d) \
  && server=$(command -v valkey-server || echo redis-server) \
  && { "$server" --port 0 --dir "$trial" --unixsocket "$trial/socket" \
    --loadmodule /usr/lib/redis/modules/libredis_lock.so --loadmodule "$trial/end" >"$trial/log" 2>&1 || true; } \
  && if ! grep -q "Module 'lock' loaded" "$trial/log" || ! redis-lock --version; then \
    cat "$trial/log"; \
    echo "redis-lock does not run in this base image. It needs Redis 7.0, Valkey 8.1 or newer, on Debian 12 or newer." \
      "For an Alpine image, set BASE to the same version without -alpine, which reads the same data." >&2; \
    exit 1; \
  fi \
  && rm -r "$trial"

# These tags name no Debian release, because such a tag gets no more fixes once its image moves to the next release.
FROM redis:8.2 AS redis
COPY --from=build /out/modules/ /usr/lib/redis/modules/
COPY --from=build /out/bin/ /usr/local/bin/
COPY --from=build /out/doc/ /usr/share/doc/redis-lock/
COPY --from=build /out/share/ /usr/share/redis-lock/
# The image loads its own modules by arguments, so that a server that has written its configuration
# would load them twice and not start again. A server for locks needs none of them.
# The server writes its configuration through a new file, so the folder is its own.
RUN rm -f /usr/local/lib/redis/modules/*.so \
  && install -d -o redis -g redis /usr/local/etc/redis
COPY --from=build --chown=redis:redis /out/lock.conf /usr/local/etc/redis/redis.conf
VOLUME /data
ENTRYPOINT ["/usr/share/redis-lock/entrypoint", "redis-server", "/usr/local/etc/redis/redis.conf"]
CMD ["redis-server"]

FROM valkey/valkey:8.1 AS valkey
COPY --from=build /out/modules/ /usr/lib/redis/modules/
COPY --from=build /out/bin/ /usr/local/bin/
COPY --from=build /out/doc/ /usr/share/doc/redis-lock/
COPY --from=build /out/share/ /usr/share/redis-lock/
RUN install -d -o valkey -g valkey /usr/local/etc/valkey
COPY --from=build --chown=valkey:valkey /out/lock.conf /usr/local/etc/valkey/valkey.conf
VOLUME /data
ENTRYPOINT ["/usr/share/redis-lock/entrypoint", "valkey-server", "/usr/local/etc/valkey/valkey.conf"]
CMD ["valkey-server"]
