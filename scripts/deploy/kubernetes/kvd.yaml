# Three nodes of a Ringraft cluster, for an existing NATS service at nats:4222, with its leafnode port at nats:7422.
# If NATS has logins, that port needs its own: see docs/deployment.md#the-leaf-link.
# JetStream KV clients must name the domain "ringraft", and an administrator creates their buckets: see docs/jetstream-kv.md.
# docs/deployment.md says what to change.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ringraft
data:
  cluster.config.json: |
    {
      "cluster": "demo",
      "nodes": [{ "id": "kvd-0" }, { "id": "kvd-1" }, { "id": "kvd-2" }],
      "management": { "downAfterMs": 900000 },
      "jetstreamDomain": "ringraft",
      "jetstreamLeafServers": ["nats://nats:7422"],
      "nats": { "servers": ["nats://nats:4222"] }
    }
---
# Evict one pod at a time, and only when all pods are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvd
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvd
spec:
  # This service does not exist: nodes open no port, and clients reach them over NATS.
  serviceName: kvd
  replicas: 3
  # Start all pods at once, because no node is ready without a majority.
  podManagementPolicy: Parallel
  # rollout.sh replaces the pods. With Parallel, Kubernetes' RollingUpdate deletes a pod even while another is down, and it
  # ignores the disruption budget.
  updateStrategy:
    type: OnDelete
    # This removes the defaults from a StatefulSet that had RollingUpdate.
    rollingUpdate: null
  selector:
    matchLabels:
      app.kubernetes.io/name: kvd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvd
    spec:
      # A stopping node transfers its leaderships within seconds, then closes its files.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Each pod needs a machine of its own, so that a failed machine stops one node.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: kvd
      # A failed zone should stop as few nodes as possible.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kvd
      containers:
        - name: kvd
          image: ringraft
          # Pods other than the three in the configuration join the cluster. --memory is two thirds of the container's limit: the
          # rest is for peaks under overload, and for the readiness probe.
          command: [sh, -c]
          args:
            - |
              memory="$((MEMORY_LIMIT_MIB * 2 / 3))MiB"
              case "$KVD_NODE" in
                kvd-[012]) exec kvd --memory "$memory" ;;
                *) exec kvd --memory "$memory" --join --cluster demo ;;
              esac
          env:
            - name: KVD_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: MEMORY_LIMIT_MIB
              valueFrom:
                resourceFieldRef:
                  resource: limits.memory
                  divisor: 1Mi
          # Ready means that the node responds, votes, and has caught up in all its shards. There is no liveness probe: a node that waits
          # for NATS or for disk space recovers without a restart, and a node that cannot continue exits.
          readinessProbe:
            exec:
              command: [sh, -c, 'kvctl node ready "$KVD_NODE"']
            periodSeconds: 15
            timeoutSeconds: 10
          resources:
            requests:
              cpu: 500m
              # Equal to the limit: a machine that is short of memory first evicts the pods that use more than they request.
              memory: 1Gi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/ringraft
              readOnly: true
            - name: data
              mountPath: /var/lib/ringraft
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: ringraft
              # ca.pem and node.nk from `kvctl init --secure`, if NATS requires authentication.
              - secret:
                  name: ringraft
                  optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
