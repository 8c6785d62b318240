/** Buckets that hold no more than so many bytes, and the policies by which they let go (docs/caches.md). */
import type { BucketId } from '../../base/index.js';
import type { Command } from './operations.js';

export const evictionPolicies = ['lru', 'lfu', 'fifo', 's3fifo', 'tinylfu'] as const;
export type EvictionPolicy = (typeof evictionPolicies)[number];

/** The best of them in `npm run measure -- evictions`. */
export const usualPolicy: EvictionPolicy = 's3fifo';

/** What orders may say. The map has the policy that `auto` stood for, so that every node goes by the same. */
export const policyWords = [...evictionPolicies, 'auto', 'none'] as const;
export type PolicyWord = (typeof policyWords)[number];

export function policyOf(word: PolicyWord | undefined): EvictionPolicy | undefined {
  if (word === 'none') return undefined;
  return word === 'auto' ? usualPolicy : word;
}

/** What a bucket with a bound holds in the shards that one node leads, as far as they are counted. */
export type BucketUse = {
  readonly id: BucketId;
  readonly bytes: number;
  readonly keys: number;
  /** The part of the ring that these shards have, from 0 to 1. */
  readonly part: number;
  /** Of the one among them that has used most of its share: how much of that. */
  readonly fullest: number;
};

const idBytes = 2;

/** As `Command.fullBuckets` has them. */
export function encodeFullBuckets(ids: readonly BucketId[]): Buffer {
  const bytes = Buffer.allocUnsafe(idBytes * ids.length);
  for (const [at, id] of ids.entries()) bytes.writeUInt16BE(id, idBytes * at);
  return bytes;
}

/** Of a command that is read: the last one counts, and an empty one is none. */
export function noteFullBuckets(command: Pick<Command, 'fullBuckets'>, ids: Buffer): void {
  if (ids.length > 0) command.fullBuckets = ids;
  else delete command.fullBuckets;
}

/** Whether the leader found no room in the bucket for what the command may add. */
export function isFullFor({ fullBuckets }: Pick<Command, 'fullBuckets'>, bucketId: BucketId): boolean {
  if (fullBuckets === undefined) return false;
  for (let at = 0; at + idBytes <= fullBuckets.length; at += idBytes) {
    if (fullBuckets.readUInt16BE(at) === bucketId) return true;
  }
  return false;
}
