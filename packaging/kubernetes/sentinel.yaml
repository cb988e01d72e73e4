# Values for Bitnami's chart, for a new release with a primary, two replicas and three Sentinels:
#
#   helm install locks oci://registry-1.docker.io/bitnamicharts/redis --values packaging/kubernetes/sentinel.yaml
#
# `redis-lock` is the image that packaging/docker/Dockerfile builds: name it as your registry does. It is
# there to copy the library and the command out of; the server is that of the chart.
#
# The two hooks replace the chart's own, whose failover costs a quiet time. They expect port 6379 without TLS.
architecture: replication

sentinel:
  enabled: true
  # The server's hook can take 60 seconds.
  terminationGracePeriodSeconds: 75
  # The pod's Sentinel stays until its server has stopped, since the failover needs it.
  # A failover also kills connections, so only a refused one means that the server has stopped.
  lifecycleHooks:
    preStop:
      exec:
        command:
          - sh
          - -c
          - until redis-cli -p 6379 PING 2>&1 | grep -q refused; do sleep 1; done

replica:
  # At the best-effort level, 2 is enough for rollouts. Replacing a crashed primary needs three Sentinels.
  replicaCount: 3
  # With two pods gone, a strict primary refuses all writes.
  pdb: {create: true, maxUnavailable: 1}
  # Kubernetes drops a hook's output, so tee adds it to the server's log.
  lifecycleHooks:
    preStop:
      exec:
        command:
          - sh
          - -c
          - export REDIS_LOCK_AUTH="${REDIS_PASSWORD:-$(cat "$REDIS_PASSWORD_FILE")}";
            REDIS_LOCK_SENTINEL_AUTH=$REDIS_LOCK_AUTH
            /modules/redis-lock failover --before-stop --url redis://127.0.0.1:6379 2>&1 | tee /proc/1/fd/1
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

# These settings are for new servers. On a volume that has only a snapshot, a server starts empty.
# For the best-effort level, delete `max-ttl 60000` and both `min-replicas` lines.
commonConfiguration: |-
  loadmodule /modules/libredis_lock.so max-ttl 60000
  appendonly yes
  save ""
  min-replicas-to-write 1
  min-replicas-max-lag 2
  maxmemory-policy noeviction
  tcp-keepalive 20
