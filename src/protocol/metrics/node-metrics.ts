/** Defines the Prometheus metrics of a node. A value that only grows is a counter, and its name ends in `_total`. */

import type { LatencySnapshot } from '../../base/index.js';
import { ownReasons } from '../health/index.js';
import { type NodeStatus, namedMemoryParts, type ShardStatus } from '../wire/index.js';

type Labels = Readonly<Record<string, string>>;
type Note<Value> = (name: string, help: string, value: Value, labels?: Labels) => void;

export type MetricSink = {
  readonly gauge: Note<number>;
  readonly counter: Note<number>;
  readonly latencies: Note<LatencySnapshot>;
};

const snakeCase = (name: string): string => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

export const upHelp = '1 where the node answers';

export function collectNodeMetrics(status: NodeStatus, sink: MetricSink): void {
  noteCounts(status, sink);
  noteProgram(status, sink);
  noteDisk(status, sink);
  noteLatencies(status, sink);
  noteShards(status.shards, sink);
  sink.gauge(
    'ready',
    '1 while the node votes and has caught up in all its shards',
    ownReasons(status).length === 0 ? 1 : 0,
  );
  noteMirrors(status, sink);
  noteCredentials(status, sink);
  noteBackup(status, sink);
  noteStrays(status, sink);
}

function noteStrays({ strays = [] }: NodeStatus, { gauge }: MetricSink): void {
  const serving = strays.filter(({ state }) => state !== 'withdrawn');
  gauge('stray_nodes', 'Running nodes of other clusters with the same name', strays.length);
  gauge('stray_nodes_serving', 'Stray nodes that answer clients', serving.length);
  const hasMajority = strays.some((stray) => stray.hasMajority);
  gauge('stray_majority', '1 while another cluster with the same name has a majority', hasMajority ? 1 : 0);
}

function noteCredentials({ credentials }: NodeStatus, { gauge }: MetricSink): void {
  for (const { kind, source, subject, expiresAtMs } of credentials?.expiries ?? []) {
    const [name, labels] =
      kind === 'login' ? ['login', { source, subject }] : ['certificate', { kind, source, subject }];
    gauge(
      `${name}_expiry_timestamp_seconds`,
      `When a ${name} for NATS expires, since 1970`,
      expiresAtMs / 1000,
      labels,
    );
  }
  for (const { source } of credentials?.unreadable ?? []) {
    gauge('credential_unreadable', '1 while a file that the node needs for NATS cannot be read', 1, { source });
  }
}

function noteBackup({ lastBackup }: NodeStatus, { gauge }: MetricSink): void {
  if (lastBackup === undefined) return;
  const help = 'The moment that the last good backup restores, since 1970; 0: none is recorded';
  gauge('last_backup_timestamp_seconds', help, (lastBackup?.takenAtMs ?? 0) / 1000);
  if (lastBackup !== null) gauge('last_backup_age_seconds', 'Age of the last good backup', lastBackup.ageMs / 1000);
}

function noteMirrors({ mirrors = [] }: NodeStatus, { gauge }: MetricSink): void {
  for (const { bucket, problem, isDiverged, behindMs } of mirrors) {
    const labels = { bucket };
    gauge('mirror_failing', '1 while a mirror does not follow its source', problem === undefined ? 0 : 1, labels);
    gauge('mirror_diverged', '1 while a mirror has stopped because its source diverged', isDiverged ? 1 : 0, labels);
    const behindHelp = 'Age of the last moment of which a mirror has everything; NaN: it never had everything';
    gauge('mirror_behind_seconds', behindHelp, behindMs === null ? Number.NaN : behindMs / 1000, labels);
  }
}

/** The keys of `counters` that can also decrease, and are therefore exported as gauges. */
const amounts: ReadonlySet<string> = new Set([
  'apiInflightRequests',
  'jetstreamReceiver',
  'apiQueuedRequests',
  'apiQueuedBytes',
  'apiScansWaiting',
  'cachedBytes',
  'keyFences',
  'catchUpLogBytes',
  'catchUps',
  'clockErrorMs',
  'inflightOperations',
  'leaderlessCopies',
  'leaderlessDiffering',
  'leaderlessGuests',
  'leaderlessGuestsWaitMs',
  'leaderlessIncomplete',
  'leaderlessIncompleteWaitMs',
  'leaderlessWaiting',
  'memoryBoundBytes',
  'memoryFull',
  'scanSnapshots',
  'scansWaiting',
  'valueFileBytes',
  'valueFileLiveBytes',
]);
const milliseconds = /Ms$/;

/** The first release exported these counters as gauges. The gauges remain, alongside the counters. */
const releasedAsGauges: ReadonlySet<string> = new Set([
  ...['batches', 'deletes', 'diskStalls', 'envelopesReceived', 'envelopesSent', 'expiredReclaimed', 'gets', 'logTrims'],
  ...['puts', 'raftMessagesDropped', 'raftMessagesSent', 'readIndexRequests', 'refused', 'replicasRebuilt'],
  ...['replicasRemoved', 'resultMessages', 'results', 'scans', 'snapshotBytesReceived', 'snapshotBytesSent'],
  ...['snapshotsInstalled', 'snapshotsSent', 'turns'],
]);

function noteCounts({ counters }: NodeStatus, { gauge, counter }: MetricSink): void {
  for (const [name, value] of Object.entries(counters)) {
    const help = `${name}, as \`kvctl status\` has it`;
    if (!amounts.has(name)) {
      counter(`${snakeCase(name)}_total`, `${help}: since the node started`, value);
      if (releasedAsGauges.has(name)) gauge(snakeCase(name), `${help}: since the node started`, value);
    } else if (milliseconds.test(name)) gauge(snakeCase(name.replace(milliseconds, 'Seconds')), help, value / 1000);
    else gauge(snakeCase(name), help, value);
  }
}

function noteProgram({ memory, startedAtMs, version }: NodeStatus, { gauge }: MetricSink): void {
  gauge('up', upHelp, 1);
  gauge('resident_memory_bytes', 'Resident memory of the process', memory.residentBytes);
  gauge('heap_used_bytes', 'Used JavaScript heap', memory.heapBytes);
  for (const [name, bytes] of namedMemoryParts(memory.parts))
    gauge('memory_part_bytes', 'What the resident memory is made of', bytes, { part: name.replaceAll(' ', '_') });
  gauge('start_time_seconds', 'When the node started, since 1970', startedAtMs / 1000);
  gauge('build_info', 'Always 1; the version is a label', 1, { version });
}

function noteDisk({ wal, diskSpeed, disk }: NodeStatus, { gauge, counter }: MetricSink): void {
  gauge('wal_segments', 'Segments of the write-ahead log on disk', wal.segments);
  gauge('wal_disk_bytes', 'Bytes of the write-ahead log on disk', wal.bytesOnDisk);
  gauge('wal_written_bytes', 'Bytes written to the write-ahead log since the start', wal.bytesWritten);
  counter('wal_written_bytes_total', 'Bytes written to the write-ahead log since the start', wal.bytesWritten);
  gauge('wal_syncs', 'Synced writes of the write-ahead log since the start', wal.syncs);
  gauge('wal_full', '1 while the log waits for disk space', wal.isFull ? 1 : 0);
  const { writeMs = null, isSlow = false } = diskSpeed ?? {};
  const writeSeconds = writeMs === null ? Number.NaN : writeMs / 1000;
  gauge('disk_write_seconds', 'What a synced write of the log usually takes; NaN: too few to tell', writeSeconds);
  const slowHelp = "1 while the disk is so much slower than other nodes' that this node does not lead";
  gauge('disk_slow', slowHelp, isSlow ? 1 : 0);
  if (disk === undefined) return;
  const { state, freeBytes, reserveBytes } = disk;
  gauge('disk_free_bytes', 'Free bytes of the file system that the data are on', freeBytes);
  gauge('disk_reserve_bytes', 'Free bytes below which writes are refused', reserveBytes);
  gauge('disk_full', '1 while writes are refused for want of room', state === 'full' ? 1 : 0);
  gauge('disk_nearly_full', '1 while there is less than twice the reserve', state === 'roomy' ? 0 : 1);
}

function noteLatencies({ latencies }: NodeStatus, { latencies: note }: MetricSink): void {
  if (latencies === undefined) return;
  for (const { bucketKind, level, ...figures } of latencies.operations) {
    const labels = { bucket_kind: bucketKind };
    if (level === undefined) note('write_seconds', 'Writes, from their arrival to the answer', figures, labels);
    else note('read_seconds', 'Reads, from their arrival to the answer', figures, { ...labels, level });
  }
  note('wal_sync_seconds', 'Synced writes of the write-ahead log', latencies.logSyncs);
  note('event_loop_delay_seconds', 'How late the node came to what was due', latencies.eventLoop);
}

function noteShards(shards: readonly ShardStatus[], { gauge }: MetricSink): void {
  const count = (name: string, help: string, isMeant: (shard: ShardStatus) => boolean): void =>
    gauge(name, help, shards.filter(isMeant).length);
  count('replicas_damaged', 'Replicas that wait to be replaced', ({ role }) => role === 'damaged');
  count(
    'shards_differing',
    'Shards led here whose replicas did not hold the same when they were compared',
    ({ difference }) => difference !== undefined,
  );
  count('shards_without_leader', 'Shards with a replica here that knows no leader', ({ leaderNode }) => !leaderNode);
  count(
    'shards_short',
    'Shards led here of which a replica does not answer',
    ({ silentReplicas = 0 }) => silentReplicas > 0,
  );
  const perShard = (name: string, help: string, value: (shard: ShardStatus) => number | null): void => {
    for (const shard of shards) {
      const figure = value(shard);
      if (figure !== null) gauge(`shard_${name}`, help, figure, { shard: String(shard.shardId) });
    }
  };
  perShard('is_leader', '1 where this replica leads', ({ role }) => (role === 'leader' ? 1 : 0));
  perShard('term', 'Current term', ({ term }) => term);
  perShard('commit_index', 'Commit index', ({ commitIndex }) => commitIndex);
  perShard('applied_index', 'Applied index', ({ appliedIndex }) => appliedIndex);
  perShard('lag_entries', 'Of a shard led here: entries that its last replica lacks', ({ lagEntries }) => lagEntries);
}
