/** Bucket quotas in bytes, and the eviction policies that enforce them (docs/buckets.md). */
import type { BucketId } from '../../../base/index.js';
import type { LogCommand } from '../operations.js';

export const evictionPolicies = ['lru', 'lfu', 'fifo', 's3fifo', 'tinylfu'] as const;
export type EvictionPolicy = (typeof evictionPolicies)[number];

/** The default policy, which has the best mean hit rate in docs/internals/resources.md. */
export const defaultEvictionPolicy: EvictionPolicy = 's3fifo';

/**
 * The policy names that admin commands accept. The map stores the policy that `auto` resolved to, so that all nodes use
 * the same one.
 */
export const policyNames = [...evictionPolicies, 'auto', 'none'] as const;
export type PolicyName = (typeof policyNames)[number];

export function policyOf(policyName: PolicyName | undefined): EvictionPolicy | undefined {
  if (policyName === 'none') return undefined;
  return policyName === 'auto' ? defaultEvictionPolicy : policyName;
}

/** The usage of a bucket with a quota, over the shards that one node leads and has counted so far. */
export type BucketUse = {
  readonly id: BucketId;
  readonly bytes: number;
  readonly keys: number;
  /** The fraction of the ring that these shards cover, from 0 to 1. */
  readonly part: number;
  /** The largest fraction of its share of the quota that any of these shards has used. */
  readonly fullest: number;
};

const idBytes = 2;

/** Encodes bucket ids for `LogCommand.fullBuckets`. */
export function encodeFullBuckets(ids: readonly BucketId[]): Buffer {
  const bytes = Buffer.allocUnsafe(idBytes * ids.length);
  for (const [index, id] of ids.entries()) bytes.writeUInt16BE(id, idBytes * index);
  return bytes;
}

/** Whether the leader found the bucket too full for the bytes that the command may add. */
export function isBucketFullForCommand({ fullBuckets }: Pick<LogCommand, 'fullBuckets'>, bucketId: BucketId): boolean {
  if (fullBuckets === undefined) return false;
  for (let offset = 0; offset + idBytes <= fullBuckets.length; offset += idBytes) {
    if (fullBuckets.readUInt16BE(offset) === bucketId) return true;
  }
  return false;
}
