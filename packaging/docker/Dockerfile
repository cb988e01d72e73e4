# Redis and Valkey with the module loaded. The root of the project is the build context:
#
#   docker build --file packaging/docker/Dockerfile --target redis --tag redis-lock .
#   docker build --file packaging/docker/Dockerfile --target valkey --tag valkey-lock .

FROM rust:1.88-bookworm AS build
# The version of libclang is that of Debian 12; the bindings do not depend on it.
# hadolint ignore=DL3008
RUN apt-get update \
  && apt-get install --yes --no-install-recommends libclang-dev \
  && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN cargo build --release --locked \
  && cargo build --release --locked --package redis-lock-cli --bin redis-lock

# The server writes its configuration through a new file, so the folder is its own.
FROM redis:8.2-bookworm AS redis
COPY --from=build /source/target/release/libredis_lock.so /source/target/release/libredis_quorum.so \
  /usr/lib/redis/modules/
COPY --from=build /source/target/release/redis-lock /usr/local/bin/
# The image loads its own modules by arguments, so that a server that has written its configuration
# would load them twice and not start again. A server for locks needs none of them.
RUN rm -f /usr/local/lib/redis/modules/*.so \
  && install -d -o redis -g redis /usr/local/etc/redis \
  && ln -s redis-lock /usr/local/bin/redis-lock-top
COPY --chown=redis:redis packaging/docker/lock.conf /usr/local/etc/redis/redis.conf
COPY packaging/docker/entrypoint packaging/quorum.conf /usr/share/redis-lock/
ENTRYPOINT ["/usr/share/redis-lock/entrypoint", "redis-server", "/usr/local/etc/redis/redis.conf"]
CMD ["redis-server"]

FROM valkey/valkey:8.1-bookworm AS valkey
COPY --from=build /source/target/release/libredis_lock.so /source/target/release/libredis_quorum.so \
  /usr/lib/redis/modules/
COPY --from=build /source/target/release/redis-lock /usr/local/bin/
RUN install -d -o valkey -g valkey /usr/local/etc/valkey \
  && ln -s redis-lock /usr/local/bin/redis-lock-top
COPY --chown=valkey:valkey packaging/docker/lock.conf /usr/local/etc/valkey/valkey.conf
COPY packaging/docker/entrypoint packaging/quorum.conf /usr/share/redis-lock/
ENTRYPOINT ["/usr/share/redis-lock/entrypoint", "valkey-server", "/usr/local/etc/valkey/valkey.conf"]
CMD ["valkey-server"]
