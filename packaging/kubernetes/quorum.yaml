# A quorum of three pods, each a node and a coordinator with packaging/quorum.conf. It needs the Secret
# `locks`, with the keys operator, application and coordinator.
#
# `redis-lock` is the image that packaging/docker/Dockerfile builds: name it as your registry does.
apiVersion: v1
kind: Service
metadata:
  name: locks
spec:
  clusterIP: None
  # A pod that does not vote yet must still be found: its coordinator works, and it has to hear of locks.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: locks}
  ports: [{name: redis, port: 6379}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: locks
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: locks}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: locks
spec:
  serviceName: locks
  # The same number as in REDIS_LOCK_NODES. Never scale it: see "Change the nodes" in docs/operate/quorum-operations.md.
  replicas: 3
  podManagementPolicy: Parallel
  # Twice lock.quorum-max-ttl and a margin must pass before the next pod stops: see "Restarts" in docs/operate/quorum.md.
  minReadySeconds: 123
  selector: &selector
    matchLabels: &labels {app.kubernetes.io/name: locks}
  template:
    metadata:
      labels: *labels
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: *selector, topologyKey: kubernetes.io/hostname}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: server
          image: redis-lock
          env:
            - name: REDIS_LOCK_NODES
              value: locks-0.locks:6379,locks-1.locks:6379,locks-2.locks:6379
            - name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: locks, key: operator}}
            - name: REDIS_LOCK_APPLICATION_PASSWORD
              valueFrom: {secretKeyRef: {name: locks, key: application}}
            - name: REDIS_LOCK_COORDINATOR_PASSWORD
              valueFrom: {secretKeyRef: {name: locks, key: coordinator}}
          ports: [{name: redis, containerPort: 6379}]
          readinessProbe:
            exec:
              command: [redis-lock, ready]
            # The same wait again: a drain ignores minReadySeconds, and so do the updates of many versions
            # of Kubernetes when the policy is Parallel. Clients reach a pod that is not ready.
            initialDelaySeconds: 123
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
