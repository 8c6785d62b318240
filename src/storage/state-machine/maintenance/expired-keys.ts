/** Finds keys whose TTL has expired, using the expiry hints. */
import { type BucketId, mapKey } from '../../../base/index.js';
import { KeyChange } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import type { Removal } from '../changes/removals.js';
import { decodeExpiryKey, type ExpiredKey, expiryRange, storedKeyOf } from '../records/keys.js';
import { pages } from '../records/ranges.js';
import { isLive } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import { isOfShard, type ShardState } from '../shards/shard-state.js';
import type { FoundHead } from '../values/head-reads.js';
import type { Reader } from '../values/reader.js';

const maxOverdueHints = 100_000;

/** Reads from the engine up to `count` hints that are due at `nowMs`, in order, starting after the hint `after`. */
export async function expiredKeys(
  engine: Engine,
  nowMs: number,
  after: Buffer | undefined,
  count: number,
): Promise<readonly ExpiredKey[]> {
  const keys: ExpiredKey[] = [];
  for await (const pairs of pages(engine, { ...expiryRange(nowMs, after), keysOnly: true }, count)) {
    for (const [hint] of pairs) keys.push(decodeExpiryKey(hint));
    if (keys.length >= count) break;
  }
  return keys.slice(0, count);
}

/**
 * The keys of a bucket that were written after `revision` and have expired but are not reclaimed yet. Reads only their
 * heads.
 */
export async function keysOver(
  { engine, reader }: { readonly engine: Engine; readonly reader: Reader },
  shard: ShardState,
  bucketId: BucketId,
  revision: number,
  nowMs: number,
): Promise<readonly Removal[]> {
  const over: Removal[] = [];
  let looked = 0;
  for await (const pairs of pages(engine, { ...expiryRange(nowMs, undefined), keysOnly: true })) {
    const hints = pairs.map(([hint]) => decodeExpiryKey(hint));
    const keys = hints.filter((hint) => hint.bucketId === bucketId && isOfShard(mapKey(storedKeyOf(hint)), shard));
    const found = await new Promise<readonly FoundHead[]>((resolve) => reader.heads.read(keys, resolve));
    for (const [at, { key }] of keys.entries()) {
      const value = found[at];
      if (value instanceof Error) throw value;
      if (value === undefined || value.revision <= revision || isLive(value, nowMs)) continue;
      // In a bucket with history, a deleted key leaves a record that looks expired. It is skipped here, because its
      // removal is already reported with its true kind.
      if (!isRemoved(value)) over.push({ revision: value.revision, kind: KeyChange.Expire, bucketId, key });
    }
    looked += pairs.length;
    if (looked >= maxOverdueHints) break;
  }
  return over.sort((one, other) => one.revision - other.revision);
}
