/**
 * Identifier types, and the terms that all folders use (docs/internals/glossary.md has more):
 *
 * - **node**: one `kvd` process, named by its `NodeId` (`n1`), which is also a NATS subject token.
 * - **shard**: one Raft group and the arc of the ring it owns, numbered by its `ShardId` (u16 range).
 * - **replica**: one member of a shard's group, numbered by its `ReplicaId`. A replica id is unique in its shard and is
 *   never reused, even if the same node returns.
 * - **bucket**: a named key space. Its `BucketId` (u16) is part of every stored key.
 */
declare const brand: unique symbol;
export type Brand<T, Name extends string> = T & { readonly [brand]: Name };

export type NodeId = Brand<string, 'NodeId'>;
export type ShardId = Brand<number, 'ShardId'>;
export type ReplicaId = Brand<number, 'ReplicaId'>;
export type BucketId = Brand<number, 'BucketId'>;

/** Stands for "no vote cast" or "no leader known". Real replica ids start at 1. */
export const noReplica = 0 as ReplicaId;

const nodeIdPattern = /^[a-z0-9][a-z0-9_-]{0,62}$/;

/** Whether `text` may name a node: lower-case letters, digits, `-` and `_`, at most 63 characters. */
export function isNodeId(text: string): text is NodeId {
  return nodeIdPattern.test(text);
}

export const nodeId = (text: string): NodeId => {
  if (!isNodeId(text)) throw new RangeError(`invalid node id: ${JSON.stringify(text)}`);
  return text;
};

const checkedIntegerId = (value: number, max: number, idKind: string): number => {
  if (!Number.isInteger(value) || value < 0 || value > max) throw new RangeError(`invalid ${idKind}: ${value}`);
  return value;
};

export const shardId = (value: number): ShardId => checkedIntegerId(value, 0xffff, 'shard id') as ShardId;
/** The shard that stores the cluster map. Data shards are numbered from 1. */
export const systemShardId = 0 as ShardId;
/** The bucket of the system shard. User buckets are numbered from 1. */
export const systemBucketId = 0 as BucketId;
export const replicaId = (value: number): ReplicaId => checkedIntegerId(value, 0xffff_ffff, 'replica id') as ReplicaId;
/** Replicas created at bootstrap have small ids. Random ids start here, so the two never collide. */
const minRandomReplicaId = 0x1_0000;
export const randomReplicaId = (random: { nextU32(): number }): ReplicaId =>
  (minRandomReplicaId + (random.nextU32() % (0xffff_ffff - minRandomReplicaId))) as ReplicaId;
export const bucketId = (value: number): BucketId => checkedIntegerId(value, 0xffff, 'bucket id') as BucketId;
