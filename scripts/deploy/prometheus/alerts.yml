# Prometheus alert rules (`rule_files`) for the metrics of `kvctl exporter`. docs/metrics.md says what to do about each alert.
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
      - alert: RingraftCertificateExpires
        expr: min by (cluster, kind, source, subject) (ringraft_certificate_expiry_timestamp_seconds) - time() <= 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: 'The {{ $labels.kind }} certificate {{ $labels.subject }} of {{ $labels.source }} has {{ $value | humanizeDuration }} left'
      - alert: RingraftLoginExpires
        expr: min by (cluster, source, subject) (ringraft_login_expiry_timestamp_seconds) - time() <= 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: 'The login {{ $labels.subject }} in {{ $labels.source }} has {{ $value | humanizeDuration }} left'
      - alert: RingraftExpiryImminent
        expr: >-
          min by (cluster) (ringraft_certificate_expiry_timestamp_seconds) - time() <= 3 * 86400
          or min by (cluster) (ringraft_login_expiry_timestamp_seconds) - time() <= 3 * 86400
        labels: { severity: critical }
        annotations:
          summary: 'A certificate or login of {{ $labels.cluster }} expires within 3 days or has expired'
      - alert: RingraftCredentialUnreadable
        expr: ringraft_credential_unreadable == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} cannot read {{ $labels.source }}, which its next connection to NATS needs'
      - alert: RingraftBackupOld
        expr: time() - (max by (cluster) (ringraft_last_backup_timestamp_seconds) > 0) > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The last good backup of {{ $labels.cluster }} is {{ $value | humanizeDuration }} old'
      - alert: RingraftNoBackup
        expr: max by (cluster) (ringraft_last_backup_timestamp_seconds) == 0
        for: 26h
        labels: { severity: info }
        annotations:
          summary: 'No backup of {{ $labels.cluster }} is recorded'
