# A new server for locks at 127.0.0.1:6379, built from this folder's sources. For a server that has data,
# see addon.yaml.
#
#   docker compose --file packaging/docker/compose.yaml up --build
name: redis-lock
services:
  locks:
    image: redis-lock
    build:
      context: ../..
      dockerfile: packaging/docker/Dockerfile
      target: redis
    restart: unless-stopped
    ports: ["127.0.0.1:6379:6379"]
    volumes: ["locks:/data"]
    # Each client that waits in the server has a connection of its own.
    ulimits:
      nofile: 65536
    # It fails without the module, too. With a password that REDISCLI_AUTH does not have, any reply counts.
    healthcheck:
      test: [CMD-SHELL, "redis-cli LOCK.INFO healthcheck | grep -q -e ^state -e ^NOAUTH"]
      interval: 10s

volumes:
  locks:
