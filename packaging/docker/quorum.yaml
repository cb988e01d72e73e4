# A quorum of three, each a node and a coordinator with packaging/quorum.conf:
#
#   docker compose --file packaging/docker/quorum.yaml up --build --wait
#
# The passwords come from the environment. On one machine this is for trying it out. On three, set
# REDIS_LOCK_NODES to the three published ports and REDIS_LOCK_ADDRESS to the machine's own address,
# and start one service on each.
name: redis-lock-quorum

x-node: &node
  image: redis-lock
  build:
    context: ../..
    dockerfile: packaging/docker/Dockerfile
    target: redis
  restart: unless-stopped
  environment:
    REDIS_LOCK_NODES: ${REDIS_LOCK_NODES:-node1:6379,node2:6379,node3:6379}
    REDISCLI_AUTH: ${REDISCLI_AUTH:-}
    REDIS_LOCK_APPLICATION_PASSWORD: ${REDIS_LOCK_APPLICATION_PASSWORD:-}
    REDIS_LOCK_COORDINATOR_PASSWORD: ${REDIS_LOCK_COORDINATOR_PASSWORD:-}
  ulimits:
    nofile: 65536
  healthcheck:
    test: [CMD, redis-lock, ready]
    interval: 5s
    # A new node votes after lock.quorum-max-ttl.
    start_period: 90s

services:
  node1:
    <<: *node
    ports: ["${REDIS_LOCK_ADDRESS:-127.0.0.1}:6381:6379"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    ports: ["${REDIS_LOCK_ADDRESS:-127.0.0.1}:6382:6379"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    ports: ["${REDIS_LOCK_ADDRESS:-127.0.0.1}:6383:6379"]
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
