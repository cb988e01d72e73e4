# An example of a service that was there before the module. Only `image` and the last argument of `command` are new.
#
#   docker build --file packaging/docker/Dockerfile --target addon --build-arg BASE=redis:8.8 --tag redis-with-lock .
#
# If the server has a configuration file, put the loadmodule line there instead: see docs/operate/deployment.md.
name: shop
services:
  redis:
    image: redis-with-lock
    command: redis-server --save 60 1
      --loadmodule /usr/lib/redis/modules/libredis_lock.so max-ttl 60000
    ports: ["127.0.0.1:6379:6379"]
    volumes: ["data:/data"]

volumes:
  data:
