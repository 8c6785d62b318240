# Three nodes of a Ringraft cluster, for an existing NATS service at nats:4222, with its leafnode port at nats:7422.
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
  # Start all pods at once, because bootstrap needs all founding nodes. Rollouts still go pod by pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: kvd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvd
    spec:
      # A stopping node transfers its leaderships within three seconds, then closes its files.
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
      # Spread the pods, so that a failed machine stops one node, and a failed zone as few as possible.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kvd
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kvd
      containers:
        - name: kvd
          image: ringraft
          # Pods other than the three in the configuration join the cluster.
          command: [sh, -c]
          args: ['case "$KVD_NODE" in kvd-[012]) exec kvd ;; *) exec kvd --join --cluster demo ;; esac']
          env:
            - name: KVD_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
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
              memory: 512Mi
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
