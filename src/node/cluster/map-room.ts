/**
 * Keeps the cluster map within one NATS message. No client could read a larger one, not even to remove the bucket that made it so large,
 * and no node could join or catch up.
 */
import { RingraftError } from '../../base/index.js';
import { type ChangeKind, type ClusterMap, maxKeptBranches } from '../../protocol/wire/index.js';
import { applyChange } from './map-changes.js';
import type { ChangeDraft } from './map-keeper.js';

/** For what the cluster adds by itself: moves and the state of nodes. A joining node and small changes of settings may use it. */
const reserveBytes = 2048;
/** Of the reserve, what small changes of buckets leave. Their number has no limit, and a failed node must still be replaceable. */
const nodeReserveBytes = 1024;
/** The record of one more manager's term, with an epoch of six digits. */
const branchBytes = '[999999,4294967295],'.length;
const smallChangeBytes = 32;
/** What the record of a new half has beside that of the whole: where it was split from, and longer numbers. */
const splitBytes = 40;
/** A replica in the record of a shard, without the name of its node. */
const replicaBytes = 30;

const growing: ReadonlySet<ChangeKind> = new Set<ChangeKind>([
  'nodeJoined',
  'splitBegan',
  'settingsChanged',
  'bucketCreated',
  'bucketChanged',
]);

const jsonBytes = (value: unknown): number => Buffer.byteLength(JSON.stringify(value));

/** Of the response with the map and its leaders, once the cluster has the shards and replicas that its settings ask for. */
function eventualBytes(map: ClusterMap): number {
  const { shards, nodes, settings } = map;
  const { minShards = 0, replication = map.replication } = settings;
  const nameBytes = nodes.reduce((longest, { id }) => Math.max(longest, id.length), 0);
  const allShards = Math.max(shards.length, minShards);
  const newShards = allShards - shards.length;
  const missingReplicas = shards.reduce((sum, { replicas }) => sum + Math.max(0, replication - replicas.length), 0);
  return Math.ceil(
    jsonBytes({ map, leaders: [] }) +
      allShards * (nameBytes + '"",'.length) +
      (newShards === 0 ? 0 : newShards * (jsonBytes(shards) / shards.length + splitBytes)) +
      ((missingReplicas * allShards) / shards.length) * (replicaBytes + nameBytes),
  );
}

/** The space that a change must leave free. Every new manager adds a branch, and nothing can refuse that. */
function bytesToLeave({ branches = [] }: ClusterMap, kind: ChangeKind, addedBytes: number): number {
  const isSmall = addedBytes <= smallChangeBytes;
  if (kind === 'nodeJoined' || (isSmall && kind === 'settingsChanged')) return 0;
  return (isSmall ? nodeReserveBytes : reserveBytes) + (maxKeptBranches - branches.length) * branchBytes;
}

/** Why the map has no room for the change; undefined: it has. A change that does not grow the map is never refused. */
export function mapOverflow(
  map: ClusterMap,
  draft: ChangeDraft | undefined,
  maxPayloadBytes: number,
): RingraftError | undefined {
  if (draft === undefined || !growing.has(draft.kind)) return undefined;
  const bytes = eventualBytes(applyChange(map, { ...draft, epoch: map.epoch + 1, atMs: 0 }));
  if (bytes <= maxPayloadBytes - reserveBytes - maxKeptBranches * branchBytes) return undefined;
  const addedBytes = bytes - eventualBytes({ ...map, epoch: map.epoch + 1 });
  const limitBytes = maxPayloadBytes - bytesToLeave(map, draft.kind, addedBytes);
  if (bytes <= limitBytes || addedBytes <= 0) return undefined;
  const size = `the cluster map would take ${bytes} bytes, and a message of this NATS server has room for ${limitBytes}`;
  const message = `${size}: raise its max_payload, or remove buckets or indexes`;
  return new RingraftError('TOO_LARGE', message, { fields: { bytes, limitBytes } });
}
