# Values for Bitnami's chart:
#
#   helm install locks oci://registry-1.docker.io/bitnamicharts/redis --values packaging/kubernetes/redis.yaml
#
# `redis-lock` is the image that packaging/docker/Dockerfile builds: name it as your registry does. It is
# there to copy the library and the command out of; the server is that of the chart.
#
# For replicas under Sentinel, use sentinel.yaml: a chart's own hooks pause locking at every rollout.

# The chart's default adds replicas, which lack the strict level's settings.
architecture: standalone

master:
  initContainers:
    - name: redis-lock
      image: redis-lock
      command: [install, -m, "755", /usr/lib/redis/modules/libredis_lock.so, /usr/local/bin/redis-lock, /modules]
      volumeMounts: &modules
        - {name: modules, mountPath: /modules}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1001
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
        seccompProfile: {type: RuntimeDefault}
  extraVolumes:
    - {name: modules, emptyDir: {}}
  extraVolumeMounts: *modules

# These settings are for a new server. On a volume that has only a snapshot, it starts empty. For a release
# that has data, keep its own settings, and add only the loadmodule line, with `max-ttl 60000` at its end.
# To disable the default user, keep its rights: "user default off ~* &* +@all". Most servers need them
# to load the append-only file. Never let two servers share a volume.
commonConfiguration: |-
  loadmodule /modules/libredis_lock.so
  appendonly yes
  appendfsync always
  save ""
  maxmemory-policy noeviction
  tcp-keepalive 20
