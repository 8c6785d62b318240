/**
 * Keeps the cluster map readable. No client could read one that is too large, not even to remove the bucket that made it
 * so, and no node could join or catch up.
 */
import { RingraftError } from '../../../base/index.js';
import {
  type ChangeKind,
  type ClusterMap,
  maxKeptBranches,
  maxMultipartBytes,
  tokenBytesPerShard,
} from '../../../protocol/wire/index.js';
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
const childShardExtraBytes = 40;
/** The size of a replica in a shard's record, excluding the name of its node. */
const replicaRecordBytes = 30;

/** Half the limit of a message in parts, which leaves space for what the cluster adds by itself. */
export const maxMapBytes = maxMultipartBytes / 2;
/** A page of a watch has a resume token, which grows with the shards. It may take this share of a message. */
const maxResumeTokenShare = 3 / 8;

const growingChangeKinds: ReadonlySet<ChangeKind> = new Set<ChangeKind>([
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
function projectedMapBytes(map: ClusterMap): number {
  const { shards, nodes, settings } = map;
  const { minShards = 0, replication = map.replication } = settings;
  const longestNodeIdBytes = nodes.reduce((longest, { id }) => Math.max(longest, id.length), 0);
  const totalShards = Math.max(shards.length, minShards);
  const newShards = totalShards - shards.length;
  const missingReplicas = shards.reduce((sum, { replicas }) => sum + Math.max(0, replication - replicas.length), 0);
  return Math.ceil(
    jsonBytes({ map, leaders: [] }) +
      totalShards * (longestNodeIdBytes + '"",'.length) +
      (newShards === 0 ? 0 : newShards * (jsonBytes(shards) / shards.length + childShardExtraBytes)) +
      ((missingReplicas * totalShards) / shards.length) * (replicaRecordBytes + longestNodeIdBytes),
  );
}

/**
 * The space that a change must leave free. It includes the `MapBranch` records of future managers, which cannot be
 * refused.
 */
function reservedBytesFor({ branches = [] }: ClusterMap, kind: ChangeKind, addedBytes: number): number {
  const isSmall = addedBytes <= smallChangeBytes;
  if (kind === 'nodeJoined' || (isSmall && kind === 'settingsChanged')) return 0;
  return (isSmall ? nodeReserveBytes : reserveBytes) + (maxKeptBranches - branches.length) * branchBytes;
}

const projectedShardCount = ({ shards, settings }: ClusterMap): number =>
  Math.max(shards.length, settings.minShards ?? 0);

/** Returns TOO_LARGE if a cluster with this many shards needs larger messages. */
export function validateShardCount(shards: number, maxPayloadBytes: number): RingraftError | undefined {
  const neededBytes = (shards * tokenBytesPerShard) / maxResumeTokenShare;
  if (neededBytes <= maxPayloadBytes) return undefined;
  const message = `watches of ${shards} shards need a max_payload of ${neededBytes} bytes, but this NATS server has ${maxPayloadBytes}: raise max_payload`;
  return new RingraftError('TOO_LARGE', message, { fields: { bytes: neededBytes, limitBytes: maxPayloadBytes } });
}

/**
 * Returns an error if the change would make the map too large, otherwise undefined. A change that does not grow the map
 * is never refused.
 */
export function validateMapSize(
  map: ClusterMap,
  draft: ChangeDraft | undefined,
  maxPayloadBytes: number,
): RingraftError | undefined {
  if (draft === undefined || !growingChangeKinds.has(draft.kind)) return undefined;
  const nextMap = applyChange(map, { ...draft, epoch: map.epoch + 1, atMs: 0 });
  const shards = projectedShardCount(nextMap);
  const shardCountError = shards > projectedShardCount(map) ? validateShardCount(shards, maxPayloadBytes) : undefined;
  if (shardCountError !== undefined) return shardCountError;
  const maxBytes = Math.max(maxPayloadBytes, maxMapBytes);
  const bytes = projectedMapBytes(nextMap);
  if (bytes <= maxBytes - reserveBytes - maxKeptBranches * branchBytes) return undefined;
  const addedBytes = bytes - projectedMapBytes({ ...map, epoch: map.epoch + 1 });
  const limitBytes = maxBytes - reservedBytesFor(map, draft.kind, addedBytes);
  if (bytes <= limitBytes || addedBytes <= 0) return undefined;
  const message = `the cluster map would take ${bytes} bytes, and its limit is ${limitBytes}: remove buckets or indexes`;
  return new RingraftError('TOO_LARGE', message, { fields: { bytes, limitBytes } });
}
