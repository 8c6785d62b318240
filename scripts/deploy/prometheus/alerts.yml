# For Prometheus (`rule_files`), with the figures of `kvctl exporter`. docs/metrics.md says what to do about each.
groups:
  - name: ringraft
    rules:
      - alert: RingraftSilent
        expr: absent(ringraft_cluster_nodes)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No figures come from the cluster or from its exporter
      - alert: RingraftShardsWithoutLeader
        expr: ringraft_cluster_shards_without_leader > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} shards of {{ $labels.cluster }} have no leader: their keys can neither be written nor read'
      - alert: RingraftNodeSilent
        expr: ringraft_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} does not answer'
      - alert: RingraftUnmanaged
        expr: ringraft_cluster_managed == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Nobody manages {{ $labels.cluster }}: replicas of dead nodes are not replaced'
      - alert: RingraftShardsShort
        expr: sum by (cluster) (ringraft_shards_short) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} shards of {{ $labels.cluster }} have a replica that does not answer'
      - alert: RingraftDiskFull
        expr: ringraft_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.node }} is full: it refuses writes'
      - alert: RingraftDiskNearlyFull
        expr: ringraft_disk_nearly_full == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.node }} has less than twice its reserve'
      - alert: RingraftDiskSlow
        expr: ringraft_disk_slow == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.node }} is much slower than the others': it leads nothing"
      - alert: RingraftReplicasDiffer
        expr: ringraft_shards_differing > 0 or ringraft_leaderless_differing > 0
        labels: { severity: critical }
        annotations:
          summary: 'Replicas of {{ $value }} shards that {{ $labels.node }} compared do not hold the same'
      - alert: RingraftMirrorDiverged
        expr: ringraft_mirror_diverged == 1
        labels: { severity: critical }
        annotations:
          summary: 'The source of mirror {{ $labels.bucket }} has another history: the mirror has stopped, and keeps its data'
      - alert: RingraftMirrorFailing
        expr: ringraft_mirror_failing == 1 unless ringraft_mirror_diverged == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Mirror {{ $labels.bucket }} does not follow its source'
      - alert: RingraftConnectionsLost
        expr: increase(ringraft_connections_lost_total[10m]) > 5
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} loses its connection to NATS again and again'
