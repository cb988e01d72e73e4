# Stand-ins for the official images, made without a registry. They keep what our Dockerfile and entry point rely
# on: users, paths, the change from root, Redis' bundled modules and Valkey's tini.

# The build mounts the toolchain, the crates and cargo's output: see bases.py.
FROM localhost/debian AS rust
RUN apt-get install --yes --no-install-recommends gcc libc6-dev
COPY cargo-config.toml /root/.cargo/config.toml
ENV PATH=/opt/rust/bin:/usr/sbin:/usr/bin:/sbin:/bin

FROM rust AS bundled
COPY bundled.c /
RUN cc -shared -fPIC -o /bundled.so /bundled.c

FROM localhost/debian AS server
COPY docker-entrypoint.sh /usr/local/bin/
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
WORKDIR /data

FROM server AS redis
RUN groupadd -r -g 999 redis && useradd -r -g redis -u 999 redis && chown redis: /data
COPY redis/ /usr/local/bin/
COPY --from=bundled /bundled.so /usr/local/lib/redis/modules/
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]

FROM server AS valkey
RUN groupadd -r -g 999 valkey && useradd -r -g valkey -u 999 valkey && chown valkey: /data \
  && apt-get install --yes --no-install-recommends tini \
  && ln -s valkey-cli /usr/local/bin/redis-cli && ln -s valkey-server /usr/local/bin/redis-server
COPY valkey/ /usr/local/bin/
ENTRYPOINT ["tini", "--", "docker-entrypoint.sh"]
CMD ["valkey-server"]

# Like Alpine, it has BusyBox and no glibc. Unlike Alpine's, its server does not even start.
FROM localhost/debian AS busybox
RUN apt-get install --yes --no-install-recommends busybox-static

FROM scratch AS alpine
COPY --from=busybox /bin/busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN mkdir /tmp
COPY redis/ /usr/local/bin/
ENV PATH=/usr/local/bin:/bin
