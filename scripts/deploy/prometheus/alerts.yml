# Prometheus alert rules (`rule_files`) for the metrics of `kvctl exporter`. docs/operations.md#alerts says what to do about each alert.
groups:
  - name: ringraft
    rules:
      - alert: RingraftSilent
        expr: absent(ringraft_cluster_nodes) and absent(ringraft_cluster_reachable)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No metrics are arriving from the exporter
      - alert: RingraftAllNodesDown
        expr: ringraft_cluster_reachable == 0 and ringraft_cluster_nats_connected == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'No node of {{ $labels.cluster }} responds, although NATS does: no key can be read or written'
      - alert: RingraftNatsUnreachable
        expr: ringraft_cluster_nats_connected == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The exporter of {{ $labels.cluster }} cannot connect to NATS, so the state of the nodes is unknown'
      - alert: RingraftShardsWithoutLeader
        expr: ringraft_cluster_shards_without_leader > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} shards of {{ $labels.cluster }} have no leader: their keys cannot be read or written'
      - alert: RingraftNodeSilent
        expr: ringraft_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} is not responding'
      - alert: RingraftUnmanaged
        expr: ringraft_cluster_managed == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.cluster }} has no cluster manager: replicas of dead nodes are not replaced'
      - alert: RingraftShardsShort
        expr: ringraft_cluster_shards_under_replicated > 0 or on (cluster) sum by (cluster) (ringraft_shards_short) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} shards of {{ $labels.cluster }} have fewer caught-up replicas than configured'
      # A cluster with one replica never has a margin, and is not under-replicated.
      - alert: RingraftNoMargin
        expr: ringraft_cluster_margin == 0 and ringraft_cluster_shards_under_replicated > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: 'One more node failure can stop a shard of {{ $labels.cluster }}'
      - alert: RingraftWritesStopped
        expr: ringraft_cluster_margin < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A shard of {{ $labels.cluster }} has too few usable replicas to accept writes'
      - alert: RingraftDiskFull
        expr: ringraft_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.node }} is full: the node refuses writes'
      - alert: RingraftDiskNearlyFull
        expr: ringraft_disk_nearly_full == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.node }} is nearly full: its free space is less than twice the reserve'
      - alert: RingraftDiskSlow
        expr: ringraft_disk_slow == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.node }} does not respond, or is much slower than those of the other nodes: the node gives up its leaderships'
      - alert: RingraftDataDamaged
        expr: >-
          ringraft_damaged_state_kept == 1 or ringraft_replicas_damaged > 0
          or increase(ringraft_damage_found_total[1h]) > 0
          or (ringraft_damaged_replicas_rebuilt_total > 0 unless ringraft_damaged_replicas_rebuilt_total == ringraft_damaged_replicas_rebuilt_total offset 1h)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} has found damaged data: check its disk'
      - alert: RingraftClockWrong
        expr: ringraft_clock_error_seconds != 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.node }} differs from the cluster's time by {{ $value | humanizeDuration }}"
      - alert: RingraftMemoryFull
        expr: avg_over_time(ringraft_memory_full[5m]) > 0.2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} is at its memory limit, and refuses some writes'
      - alert: RingraftNotServing
        expr: ringraft_api_unserved == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.node }} does not serve applications as its configuration promises ({{ $labels.cause }})'
      - alert: RingraftOverloaded
        expr: ringraft_api_overloaded == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Requests arrive faster than {{ $labels.node }} completes them, so some fail with BUSY: send fewer, batch them, or add CPU time or nodes'
      - alert: RingraftReplicasDiffer
        expr: ringraft_shards_differing > 0 or ringraft_leaderless_differing > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.node }} found that the replicas of {{ $value }} shards have diverged'
      - alert: RingraftMirrorDiverged
        expr: ringraft_mirror_diverged == 1
        labels: { severity: critical }
        annotations:
          summary: 'Mirror {{ $labels.bucket }} has diverged from its source: it has stopped replicating, and keeps its data'
      - alert: RingraftMirrorFailing
        expr: ringraft_mirror_failing == 1 unless ringraft_mirror_diverged == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Mirror {{ $labels.bucket }} is failing to replicate from its source'
      - alert: RingraftConnectionsLost
        expr: increase(ringraft_connections_lost_total[10m]) > 5
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.node }} repeatedly loses its connection to NATS'
      # These two wait for longer than the planned restart of a nats-server takes.
      - alert: RingraftNatsServerBroken
        expr: max by (cluster, server) (ringraft_nats_server_broken) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Nodes of {{ $labels.cluster }} cannot use nats-server {{ $labels.server }}'
      - alert: RingraftNatsRouteBroken
        expr: max by (cluster, from, to) (ringraft_nats_route_broken) == 1 or on (cluster, from) max by (cluster, from, peer) (ringraft_nats_peer_cut_off) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The NATS route from {{ $labels.from }} to {{ if $labels.to }}{{ $labels.to }}{{ else }}the server of {{ $labels.peer }}{{ end }} is broken or slow'
      - alert: RingraftStrayNodes
        expr: max by (cluster) (ringraft_stray_nodes) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Nodes of another cluster named {{ $labels.cluster }} are running'
      - alert: RingraftStrayServes
        expr: max by (cluster) (ringraft_stray_nodes_serving) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Nodes of another cluster named {{ $labels.cluster }} are responding to its clients'
      - alert: RingraftTwoClusters
        expr: max by (cluster) (ringraft_stray_majority) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Another cluster named {{ $labels.cluster }} has a majority, and accepts writes'
      - alert: RingraftSubjectsShared
        expr: max by (cluster, other_cluster, subjects) (ringraft_subject_conflict{state="shared"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Clusters {{ $labels.cluster }} and {{ $labels.other_cluster }} both serve {{ $labels.subjects }}, so requests reach either'
      - alert: RingraftSubjectsWithheld
        expr: max by (cluster, other_cluster, subjects) (ringraft_subject_conflict{state="withheld"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Cluster {{ $labels.cluster }} does not serve {{ $labels.subjects }}, because cluster {{ $labels.other_cluster }} does'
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
          summary: 'The last successful backup of {{ $labels.cluster }} is {{ $value | humanizeDuration }} old'
      # An archive is recognized by its pace: over 20 restore points in half an hour. After 26 hours, RingraftBackupOld takes over.
      - alert: RingraftArchiveStopped
        expr: >-
          time() - max by (cluster) (ringraft_last_backup_timestamp_seconds) > 15 * 60
          and max by (cluster) (max_over_time(changes(ringraft_last_backup_timestamp_seconds[30m])[26h:10m])) > 20
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The archive of {{ $labels.cluster }} has stored no restore point for {{ $value | humanizeDuration }}'
      - alert: RingraftNoBackup
        expr: max by (cluster) (ringraft_last_backup_timestamp_seconds) == 0
        for: 26h
        labels: { severity: info }
        annotations:
          summary: 'No backup of {{ $labels.cluster }} is recorded'
