/** Finds keys whose TTL has expired, using the expiry hints. */
import { type BucketId, bytesToMapKey, emptyBytes } from '../../../base/index.js';
import { KeyChange } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import type { Removal } from '../changes/removals.js';
import { dataKeyOfHint, decodeExpiryHintKey, dueHintRange, type ExpiredKey, expiryHintKey } from '../records/keys.js';
import { readPages } from '../records/ranges.js';
import { isLive } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import { isOfShard, type ShardState } from '../shards/shard-state.js';
import type { FoundHead } from '../values/head-reads.js';
import type { ValueReader } from '../values/value-reader.js';

const maxHintsScanned = 100_000;
/** How far a search looks beyond the due hints for the next one of its bucket. */
const maxHintsAhead = 1024;
/** The latest time that a hint can have. */
export const maxHintTimeMs = 2 ** 48 - 2;

export type BucketExpiryQuery = {
  readonly bucketId: BucketId;
  /** The range of expiry times, both inclusive. */
  readonly fromMs: number;
  readonly nowMs: number;
  readonly maxKeys: number;
};

/** No other key of the bucket in the shard expires from `fromMs` until before `nextMs`. */
export type BucketExpiries = { readonly keys: readonly ExpiredKey[]; readonly nextMs: number };

/** Reads from the engine up to `count` hints that are due at `nowMs`, in order, starting after the hint `afterHint`. */
export async function expiredKeys(
  engine: Engine,
  nowMs: number,
  afterHint: Buffer | undefined,
  count: number,
): Promise<readonly ExpiredKey[]> {
  const keys: ExpiredKey[] = [];
  for await (const pairs of readPages(engine, { ...dueHintRange(nowMs, afterHint), keysOnly: true }, count)) {
    for (const [hint] of pairs) keys.push(decodeExpiryHintKey(hint));
    if (keys.length >= count) break;
  }
  return keys.slice(0, count);
}

/** Reads from the engine the due hints of one bucket in one shard, in order. */
export async function expiredKeysOfBucket(
  engine: Engine,
  shard: ShardState,
  { bucketId, fromMs, nowMs, maxKeys }: BucketExpiryQuery,
): Promise<BucketExpiries> {
  const keys: ExpiredKey[] = [];
  let aheadCount = 0;
  const range = { ...dueHintRange(maxHintTimeMs, undefined), gte: expiryHintKey(fromMs, emptyBytes), keysOnly: true };
  for await (const pairs of readPages(engine, range)) {
    for (const [hintKey] of pairs) {
      const hint = decodeExpiryHintKey(hintKey);
      const isOwn = hint.bucketId === bucketId && isOfShard(bytesToMapKey(dataKeyOfHint(hint)), shard);
      const isLast = hint.expiresAtMs > nowMs ? isOwn || ++aheadCount > maxHintsAhead : keys.length === maxKeys;
      if (isLast) return { keys, nextMs: hint.expiresAtMs };
      if (isOwn) keys.push(hint);
    }
  }
  return { keys, nextMs: Number.POSITIVE_INFINITY };
}

/**
 * The keys of a bucket that were written after `revision` and have expired but are not reclaimed yet. Reads only their
 * heads.
 */
export async function unreclaimedExpiries(
  { engine, reader }: { readonly engine: Engine; readonly reader: ValueReader },
  shard: ShardState,
  bucketId: BucketId,
  revision: number,
  nowMs: number,
): Promise<readonly Removal[]> {
  const expiries: Removal[] = [];
  let scannedCount = 0;
  for await (const pairs of readPages(engine, { ...dueHintRange(nowMs, undefined), keysOnly: true })) {
    const hints = pairs.map(([hint]) => decodeExpiryHintKey(hint));
    const keys = hints.filter(
      (hint) => hint.bucketId === bucketId && isOfShard(bytesToMapKey(dataKeyOfHint(hint)), shard),
    );
    const heads = await new Promise<readonly FoundHead[]>((resolve) => reader.headReader.read(keys, resolve));
    for (const [i, { key }] of keys.entries()) {
      const head = heads[i];
      if (head instanceof Error) throw head;
      if (head === undefined || head.revision <= revision || isLive(head, nowMs)) continue;
      // In a bucket with history, a deleted key leaves a record that looks expired. It is skipped here, because its
      // removal is already reported with its true kind.
      if (!isRemoved(head)) expiries.push({ revision: head.revision, kind: KeyChange.Expire, bucketId, key });
    }
    scannedCount += pairs.length;
    if (scannedCount >= maxHintsScanned) break;
  }
  return expiries.sort((a, b) => a.revision - b.revision);
}
