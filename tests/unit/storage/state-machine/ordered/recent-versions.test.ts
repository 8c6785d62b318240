/** Goal: the versions that a leader keeps for watchers stay within their memory, and a gap is never hidden. */
import test from '#ava';
import { KeyChange } from '../../../../../src/protocol/wire/index.js';
import { RecentVersions } from '../../../../../src/storage/state-machine/ordered/recent-versions.js';
import { BucketHeads } from '../../../../../src/storage/state-machine/shards/bucket-heads.js';
import type { ShardState } from '../../../../../src/storage/state-machine/shards/shard-state.js';

type BucketId = Parameters<RecentVersions['dropTail']>[0];

const mebibyte = 1024 * 1024;
const shard = { bucketHeads: new BucketHeads() } as ShardState;
const everything = { maxBytes: Number.POSITIVE_INFINITY, maxCount: Number.POSITIVE_INFINITY };
const value = Buffer.alloc(100_000);

/** Writes 10 MB to each bucket. Returns the tails, and the most bytes that they held together. */
function fill(buckets: number) {
  const recent = new RecentVersions();
  const ids = Array.from({ length: buckets }, (_, at) => (at + 1) as BucketId);
  const tails = ids.map((id) => recent.tailOf(shard, id, 0));
  let peak = 0;
  for (let revision = 1; revision <= 100; revision++) {
    const version = { revision, writtenAtMs: 1, kind: KeyChange.Put, value };
    for (const bucketId of ids) recent.addVersion(shard, { bucketId, key: Buffer.from('key') }, version, 0, false);
    peak = Math.max(
      peak,
      tails.reduce((sum, { bytes }) => sum + bytes, 0),
    );
  }
  return { tails, peak };
}

test('recent versions stay within 4 MiB for a bucket and 16 MiB for all', (t) => {
  t.is(Math.ceil(fill(1).peak / mebibyte), 4);
  t.is(Math.ceil(fill(8).peak / mebibyte), 16);
});

test('a reader gets all versions after its revision, or none if some were dropped', (t) => {
  for (const tail of fill(1).tails) {
    const revisionsAfter = (after: number) =>
      tail.versionsAfter(after, () => true, everything)?.versions.map(({ revision }) => revision);
    t.deepEqual(revisionsAfter(97), [98, 99, 100]);
    t.is(revisionsAfter(tail.afterRevision)?.length, 100 - tail.afterRevision);
    t.is(revisionsAfter(tail.afterRevision - 1), undefined);
  }
});

test('a small version keeps no more memory alive than its key and value', (t) => {
  const recent = new RecentVersions();
  const bucketId = 1 as BucketId;
  const tail = recent.tailOf(shard, bucketId, 0);
  const version = { revision: 1, writtenAtMs: 1, kind: KeyChange.Put, value: Buffer.from('value') };
  recent.addVersion(shard, { bucketId, key: Buffer.from('key') }, version, 0, false);
  const [kept] = tail.versionsAfter(0, () => true, everything)?.versions ?? [];
  t.deepEqual([String(kept?.key), String(kept?.value), kept?.value.buffer.byteLength], ['key', 'value', 8]);
});
