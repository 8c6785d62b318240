/** Defines the Prometheus metrics of a node. A value that only grows is a counter, and its name ends in `_total`. */

import type { LatencySnapshot } from '../../base/index.js';
import { selfReportedReasons } from '../health/index.js';
import { type NodeStatus, namedMemoryParts, type ShardStatus } from '../wire/index.js';
import { gaugeHelp, totalHelp } from './counter-help.js';

type Labels = Readonly<Record<string, string>>;
type RecordMetric<Value> = (name: string, help: string, value: Value, labels?: Labels) => void;

export type MetricSink = {
  readonly gauge: RecordMetric<number>;
  readonly counter: RecordMetric<number>;
  readonly latencies: RecordMetric<LatencySnapshot>;
};

const snakeCase = (name: string): string => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

export const upMetricHelp = '1 if the node responds';

export function collectNodeMetrics(status: NodeStatus, sink: MetricSink): void {
  collectCounters(status, sink);
  collectProcessMetrics(status, sink);
  collectDiskMetrics(status, sink);
  collectLatencies(status, sink);
  collectShardMetrics(status.shards, sink);
  sink.gauge(
    'ready',
    '1 if the node is ready: all its replicas vote and have caught up',
    selfReportedReasons(status).length === 0 ? 1 : 0,
  );
  collectMirrorMetrics(status, sink);
  collectCredentialMetrics(status, sink);
  collectBackupMetrics(status, sink);
  collectStrayMetrics(status, sink);
  collectNatsMetrics(status, sink);
  collectUnservedMetrics(status, sink);
}

function collectUnservedMetrics({ unserved = [], leafProblem }: NodeStatus, { gauge }: MetricSink): void {
  const help = '1 while the node does not serve applications as its configuration promises';
  for (const { cause } of unserved) gauge('api_unserved', help, 1, { cause: snakeCase(cause) });
  if (leafProblem !== undefined) gauge('api_unserved', help, 1, { cause: 'leaf_link' });
}

function collectNatsMetrics({ nats, reception }: NodeStatus, { gauge }: MetricSink): void {
  if (nats === undefined) return;
  for (const { server, state } of nats.brokenServers)
    gauge('nats_server_broken', '1 while the node cannot use a nats-server', 1, { server, state });
  for (const { from, to } of nats.brokenRoutes)
    gauge('nats_route_broken', '1 while messages from one nats-server to another are lost or late', 1, { from, to });
  const cutOffHelp = "1 while the node's nats-server does not reach a peer that other nodes reach";
  for (const peer of reception?.cutOffFrom ?? [])
    gauge('nats_peer_cut_off', cutOffHelp, 1, { from: nats.server ?? 'unknown', peer });
}

function collectStrayMetrics({ strays = [], subjectConflicts = [] }: NodeStatus, { gauge }: MetricSink): void {
  const servingStrays = strays.filter(({ state }) => state !== 'withdrawn');
  gauge('stray_nodes', 'Running nodes of other clusters with the same name', strays.length);
  gauge('stray_nodes_serving', 'Nodes of other clusters with the same name that serve clients', servingStrays.length);
  const hasMajority = strays.some((stray) => stray.hasMajority);
  gauge('stray_majority', '1 while another cluster with the same name has a majority', hasMajority ? 1 : 0);
  const conflictHelp = '1 while a cluster of another name is configured for the same public subjects';
  for (const { cluster, subjects, state } of subjectConflicts)
    gauge('subject_conflict', conflictHelp, 1, { other_cluster: cluster, subjects, state });
}

function collectCredentialMetrics({ credentials }: NodeStatus, { gauge }: MetricSink): void {
  for (const { kind, source, subject, expiresAtMs } of credentials?.expiries ?? []) {
    const [name, labels] =
      kind === 'login' ? ['login', { source, subject }] : ['certificate', { kind, source, subject }];
    gauge(
      `${name}_expiry_timestamp_seconds`,
      `Unix time at which a ${name} for NATS expires`,
      expiresAtMs / 1000,
      labels,
    );
  }
  for (const { source } of credentials?.unreadable ?? []) {
    gauge('credential_unreadable', '1 while a file that the node needs for NATS cannot be read', 1, { source });
  }
}

function collectBackupMetrics({ lastBackup }: NodeStatus, { gauge }: MetricSink): void {
  if (lastBackup === undefined) return;
  const help = 'Unix time of the data in the last successful backup; 0 if none is recorded';
  gauge('last_backup_timestamp_seconds', help, (lastBackup?.takenAtMs ?? 0) / 1000);
  if (lastBackup !== null)
    gauge('last_backup_age_seconds', 'Age of the last successful backup', lastBackup.ageMs / 1000);
}

function collectMirrorMetrics({ mirrors = [] }: NodeStatus, { gauge }: MetricSink): void {
  for (const { bucket, problem, isDiverged, behindMs } of mirrors) {
    const labels = { bucket };
    gauge('mirror_failing', '1 while a mirror fails to copy from its source', problem === undefined ? 0 : 1, labels);
    gauge('mirror_diverged', '1 while a mirror has stopped because its source diverged', isDiverged ? 1 : 0, labels);
    const behindHelp = 'How far a mirror lags behind its source; NaN until its first copy is complete';
    gauge('mirror_behind_seconds', behindHelp, behindMs === null ? Number.NaN : behindMs / 1000, labels);
  }
}

const msSuffixPattern = /Ms$/;

function collectCounters({ counters }: NodeStatus, { gauge, counter }: MetricSink): void {
  for (const [name, value] of Object.entries(counters)) {
    const help = gaugeHelp[name];
    if (help === undefined) {
      // During an upgrade, a node may have a counter that the exporter does not know.
      counter(`${snakeCase(name)}_total`, totalHelp[name] ?? `The counter ${name} of another release`, value);
    } else if (msSuffixPattern.test(name))
      gauge(snakeCase(name.replace(msSuffixPattern, 'Seconds')), help, value / 1000);
    else gauge(snakeCase(name), help, value);
  }
}

function collectProcessMetrics({ memory, startedAtMs, version }: NodeStatus, { gauge }: MetricSink): void {
  gauge('up', upMetricHelp, 1);
  gauge('resident_memory_bytes', 'Resident memory of the process', memory.residentBytes);
  gauge('heap_used_bytes', 'Used JavaScript heap', memory.heapBytes);
  for (const [name, bytes] of namedMemoryParts(memory.parts))
    gauge('memory_part_bytes', 'Resident memory by component', bytes, { part: name.replaceAll(' ', '_') });
  gauge('start_time_seconds', 'Unix time at which the node started', startedAtMs / 1000);
  gauge('build_info', 'Always 1; the version is a label', 1, { version });
}

function collectDiskMetrics({ wal, diskSpeed, disk }: NodeStatus, { gauge, counter }: MetricSink): void {
  gauge('wal_segments', 'Segments of the write-ahead log on disk', wal.segments);
  gauge('wal_disk_bytes', 'Bytes of the write-ahead log on disk', wal.bytesOnDisk);
  counter('wal_written_bytes_total', 'Bytes written to the write-ahead log since the start', wal.bytesWritten);
  gauge('wal_syncs', 'Synced writes of the write-ahead log since the start', wal.syncs);
  gauge('wal_full', '1 while the log waits for disk space', wal.isFull ? 1 : 0);
  const { writeMs, isSlow } = diskSpeed;
  const writeSeconds = writeMs === null ? Number.NaN : writeMs / 1000;
  gauge(
    'disk_write_seconds',
    'Typical duration of a synced write to the log; NaN if there are too few samples',
    writeSeconds,
  );
  const slowHelp = "1 while the disk is so much slower than other nodes' that this node does not lead";
  gauge('disk_slow', slowHelp, isSlow ? 1 : 0);
  if (disk === undefined) return;
  const { state, freeBytes, reserveBytes } = disk;
  gauge('disk_free_bytes', 'Free bytes on the file system of the data directory', freeBytes);
  gauge('disk_reserve_bytes', 'Free bytes below which writes are refused', reserveBytes);
  gauge('disk_full', '1 while writes are refused because the disk is full', state === 'full' ? 1 : 0);
  gauge('disk_nearly_full', '1 while free disk space is less than twice the reserve', state === 'roomy' ? 0 : 1);
}

function collectLatencies({ latencies }: NodeStatus, { latencies: recordLatencies }: MetricSink): void {
  for (const { bucketKind, level, ...histogram } of latencies.operations) {
    const labels = { bucket_kind: bucketKind };
    if (level === undefined)
      recordLatencies(
        'write_seconds',
        'Latency of writes, from arrival at the node to the response',
        histogram,
        labels,
      );
    else
      recordLatencies('read_seconds', 'Latency of reads, from arrival at the node to the response', histogram, {
        ...labels,
        level,
      });
  }
  recordLatencies('wal_sync_seconds', 'Latency of synced writes to the write-ahead log', latencies.logSyncs);
  recordLatencies(
    'event_loop_delay_seconds',
    'Delay of the event loop; high values mean that the node is short of CPU',
    latencies.eventLoop,
  );
}

function collectShardMetrics(shards: readonly ShardStatus[], { gauge }: MetricSink): void {
  const countShards = (name: string, help: string, matches: (shard: ShardStatus) => boolean): void =>
    gauge(name, help, shards.filter(matches).length);
  countShards(
    'replicas_damaged',
    'Damaged replicas on this node that wait to be replaced',
    ({ role }) => role === 'damaged',
  );
  countShards(
    'shards_differing',
    'Shards led by this node whose replicas differed at the last comparison',
    ({ difference }) => difference !== undefined,
  );
  countShards(
    'shards_without_leader',
    'Shards whose replica on this node knows no leader',
    ({ leaderNode }) => !leaderNode,
  );
  countShards(
    'shards_short',
    'Shards led by this node that have an unresponsive replica',
    ({ silentReplicas = 0 }) => silentReplicas > 0,
  );
  const gaugePerShard = (name: string, help: string, gaugeOf: (shard: ShardStatus) => number | null): void => {
    for (const shard of shards) {
      const gaugeValue = gaugeOf(shard);
      if (gaugeValue !== null) gauge(`shard_${name}`, help, gaugeValue, { shard: String(shard.shardId) });
    }
  };
  gaugePerShard('is_leader', '1 if this node leads the shard', ({ role }) => (role === 'leader' ? 1 : 0));
  gaugePerShard('term', 'Current Raft term', ({ term }) => term);
  gaugePerShard('commit_index', 'Index of the last committed Raft log entry', ({ commitIndex }) => commitIndex);
  gaugePerShard('applied_index', 'Index of the last applied Raft log entry', ({ appliedIndex }) => appliedIndex);
  gaugePerShard(
    'lag_entries',
    'Log entries that the slowest follower lacks, reported by the leader',
    ({ lagEntries }) => lagEntries,
  );
}
