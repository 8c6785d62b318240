/**
 * Keeps the cluster map within one NATS message. No client could read a larger one, not even to remove the bucket that made it so large,
 * and no node could join or catch up.
 */
import { RingraftError } from '../../base/index.js';
import { type ChangeKind, type ClusterMap, maxKeptBranches } from '../../protocol/wire/index.js';
import { applyChange } from './map-changes.js';
import type { ChangeDraft } from './map-keeper.js';

/**
 * Space reserved for what the cluster adds by itself: moves and node states. Joining nodes and small changes of
 * settings may use it.
 */
const reserveBytes = 2048;
/**
 * The part of the reserve that small bucket changes must leave free. Their number is unlimited, and a failed node must
 * still be replaceable.
 */
const nodeReserveBytes = 1024;
/** The size of the `MapBranch` that each new manager adds to the map, with a six-digit epoch. */
const branchBytes = '[999999,4294967295],'.length;
const smallChangeBytes = 32;
/** How much larger the record of a split-off shard is than its parent's: it names its origin and has longer numbers. */
const splitBytes = 40;
/** The size of a replica in a shard's record, excluding the name of its node. */
const replicaBytes = 30;

const growing: ReadonlySet<ChangeKind> = new Set<ChangeKind>([
  'nodeJoined',
  'splitBegan',
  'settingsChanged',
  'bucketCreated',
  'bucketChanged',
]);

const jsonBytes = (value: unknown): number => Buffer.byteLength(JSON.stringify(value));

/**
 * Estimates the size of the response with the map and its leaders, once the cluster has the shards and replicas that
 * its settings require.
 */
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

/**
 * The space that a change must leave free. It includes the `MapBranch` records of future managers, which cannot be
 * refused.
 */
function bytesToLeave({ branches = [] }: ClusterMap, kind: ChangeKind, addedBytes: number): number {
  const isSmall = addedBytes <= smallChangeBytes;
  if (kind === 'nodeJoined' || (isSmall && kind === 'settingsChanged')) return 0;
  return (isSmall ? nodeReserveBytes : reserveBytes) + (maxKeptBranches - branches.length) * branchBytes;
}

/**
 * Returns an error if the change would make the map too large, otherwise undefined. A change that does not grow the map
 * is never refused.
 */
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
