/**
 * Goal: the records that removed keys leave are bounded at all times, and a split does not wait for them. Method: the
 * in-memory engine with small limits; records are counted in the engine.
 */
import test from '#ava';
import { newestFeatureLevel, type ShardId, shardId } from '../../../../../src/base/index.js';
import { ringHash } from '../../../../../src/protocol/ring/index.js';
import { CommandKind, encodeBarrier, encodeSplitRecord } from '../../../../../src/protocol/wire/index.js';
import { hasAllRemovalsSince, removalKey } from '../../../../../src/storage/state-machine/changes/removals.js';
import type { StateMachine, StateMachineOptions } from '../../../../../src/storage/state-machine/index.js';
import { readAllOrThrow } from '../../../../../src/storage/state-machine/records/isolated-reads.js';
import { isDataKey, SystemKind } from '../../../../../src/storage/state-machine/records/keys.js';
import { PairVerifier } from '../../../../../src/storage/state-machine/records/pair-verifier.js';
import { writeBatch } from '../../../../../src/storage/state-machine/records/ranges.js';
import {
  bucket,
  type CommandSpec,
  entryAt,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const featureLevel = newestFeatureLevel;
const [half, quarter] = [shardId(2), shardId(3)];
const dayMs = 86_400_000;
const limits = (maxRecords: number, maxBytes = 1e9): Partial<StateMachineOptions> => ({
  removals: { maxRecords, maxBytes },
});
const names = (count: number, prefix = 'key'): string[] => Array.from({ length: count }, (_, at) => `${prefix}-${at}`);
const apply = (fixture: StoreFixture, commands: readonly CommandSpec[]) => fixture.apply({ featureLevel, commands });

/** Each key takes two revisions. */
async function churn(fixture: StoreFixture, keys: readonly string[]): Promise<void> {
  for (let at = 0; at < keys.length; at += 10) {
    await apply(
      fixture,
      keys.slice(at, at + 10).flatMap((key) => [{ key, value: 'x' }, { key }]),
    );
    await fixture.store.removals.untilIdle();
  }
  await fixture.sync();
}

function held({ engine }: StoreFixture, shard = testShard): { records: number; bytes: number } {
  const isRemoval = (key: Buffer): boolean =>
    key[0] === 0x73 && key.readUInt16BE(1) === shard && key[3] === SystemKind.Removals && key.readUIntBE(4, 6) > 0;
  const pairs = engine.dump().filter(([key]) => isRemoval(key));
  return { records: pairs.length, bytes: pairs.reduce((sum, [key, value]) => sum + key.length + value.length, 0) };
}

const told = async (store: StateMachine, shard: ShardId, after: number): Promise<string[] | undefined> =>
  (await store.removalsSince(shard, after, 10_000))?.map(({ key }) => key.toString());

const splitAt = (at: number, into: ShardId): CommandSpec[] => [
  { kind: CommandKind.Split, bucketId: 0, key: '', value: encodeSplitRecord({ at, into }).toString('latin1') },
];
const above = (keys: readonly string[], ring: number): string[] =>
  keys.filter((key) => ringHash(Buffer.from(key)) >= ring);

test('removal records stay within their count, and a token from before the oldest is refused', async (t) => {
  const fixture = await StoreFixture.start(limits(160));
  const keys = names(1000);
  await churn(fixture, keys);
  t.is(held(fixture).records, 160);
  t.is(fixture.store.removals.earlyDroppedRecordCount, 840);
  for (const _ of ['running', 'restarted']) {
    t.deepEqual(await told(fixture.store, testShard, 2 * 840), keys.slice(840));
    t.is(await told(fixture.store, testShard, 2 * 840 - 1), undefined);
    await fixture.restart();
  }
  await churn(fixture, names(10, 'more'));
  t.is(held(fixture).records, 160, 'a restart counts what the engine has');
});

test('removal records stay within their bytes', async (t) => {
  const fixture = await StoreFixture.start(limits(100_000, 16_000));
  const keys = names(200).map((key) => key.padEnd(481, '.'));
  await churn(fixture, keys);
  t.deepEqual(held(fixture), { records: 32, bytes: 16_000 });
  t.deepEqual(await told(fixture.store, testShard, 2 * 168), keys.slice(168));
});

test('a backup keeps ten times as many removal records, until they are of no use to it', async (t) => {
  const fixture = await StoreFixture.start(limits(16));
  await churn(fixture, ['first']);
  const value = encodeBarrier({ cut: 'weekly', replicaId: 9 }).toString('latin1');
  await apply(fixture, [{ kind: CommandKind.Barrier, bucketId: 0, key: '', value }]);
  await churn(fixture, names(150));
  t.is((await told(fixture.store, testShard, 2))?.length, 150);
  await churn(fixture, names(30, 'more'));
  t.is(held(fixture).records, 16);
});

test('a running trim leaves an installed snapshot alone', async (t) => {
  const source = await StoreFixture.start();
  await churn(source, names(40, 'theirs'));
  const fixture = await StoreFixture.start(limits(16));
  await churn(fixture, names(20));
  const { path, metadata } = await source.stageSnapshot(fixture.files);
  await Promise.all([
    apply(fixture, [{ key: 'last', value: 'x' }, { key: 'last' }]),
    fixture.store.installSnapshot(testShard, path, metadata),
  ]);
  await fixture.store.removals.untilIdle();
  await fixture.sync();
  t.is(await fixture.restart(), metadata.index);
  t.deepEqual(await told(fixture.store, testShard, 0), names(40, 'theirs'));
});

/** Holds back every read of removal records, until the returned function is called. */
function holdRemovalReads({ engine }: StoreFixture): () => void {
  const { iterate } = engine;
  let resolve = (): void => {};
  const promise = new Promise<void>((done) => {
    resolve = done;
  });
  engine.iterate = (range) => {
    const iterator = iterate(range);
    if (range.gte[0] !== 0x73 || range.gte[3] !== SystemKind.Removals) return iterator;
    const next = iterator.next.bind(iterator);
    iterator.next = (count, callback) => void promise.then(() => next(count, callback));
    return iterator;
  };
  return () => {
    engine.iterate = iterate;
    resolve();
  };
}

test('a split reads no removal record, and its halves, their halves and their snapshots get them afterwards', async (t) => {
  const fixture = await StoreFixture.start();
  const { store } = fixture;
  const keys = names(300);
  await churn(fixture, keys);
  const release = holdRemovalReads(fixture);
  await apply(fixture, splitAt(2 ** 31, half));
  const second = entryAt(fixture.nextIndex, { featureLevel, commands: splitAt(3 * 2 ** 30, quarter) });
  await new Promise((resolve) => store.apply(half, [second], resolve));
  t.is(
    (await apply(fixture, [{ key: keys.find((key) => !above([key], 2 ** 31)[0]) as string, value: 'x' }]))[0]?.code,
    0,
  );
  t.is(held(fixture, half).records, 0);
  const asked = [told(store, half, 0), told(store, quarter, 0)];
  const snapshot = store.createSnapshot(quarter);
  release();
  const last = above(keys, 3 * 2 ** 30);
  t.deepEqual(await asked[1], last);
  t.deepEqual(await asked[0], above(keys, 2 ** 31));
  const source = await snapshot;
  const bytes = await source.nextChunk(1_000_000);
  await source.close();
  t.true(last.every((key) => bytes?.includes(key)));
  await store.close();
  await fixture.restart();
  await fixture.store.openShard(quarter);
  t.deepEqual(await told(fixture.store, quarter, 0), last);
});

test('a half whose copy was interrupted reports removals from before the split as unknown', async (t) => {
  const fixture = await StoreFixture.start();
  await churn(fixture, names(100));
  const release = holdRemovalReads(fixture);
  await apply(fixture, splitAt(2 ** 31, half));
  const closed = fixture.store.close();
  release();
  await closed;
  await fixture.restart();
  await fixture.store.openShard(half);
  t.is(await told(fixture.store, half, 199), undefined);
  t.deepEqual(await told(fixture.store, half, 200), []);
});

test('a read of removals fails if the shard has left this node meanwhile', async (t) => {
  const fixture = await StoreFixture.start();
  const { store } = fixture;
  await churn(fixture, names(100));
  const { iterate } = fixture.engine;
  const release = holdRemovalReads(fixture);
  await apply(fixture, splitAt(2 ** 31, half));
  const [key] = above(names(100), 2 ** 31) as [string];
  const entry = entryAt(fixture.nextIndex, { featureLevel, commands: [{ key, value: 'x' }, { key }] });
  await new Promise((resolve) => store.apply(half, [entry], resolve));
  const asked = told(store, half, 200);
  // Only the copy stays held back.
  fixture.engine.iterate = iterate;
  await store.removeShard(half);
  release();
  await t.throwsAsync(asked, { code: 'WRONG_SHARD' });
});

test('records trimmed under a reader cost its check one lookup', async (t) => {
  const fixture = await StoreFixture.start();
  await churn(fixture, names(100));
  const { engine } = fixture;
  const pairs = engine.dump().filter(([key]) => key[0] === 0x73 && key[3] === SystemKind.Removals);
  const batch = engine.batch();
  for (const [key] of pairs.slice(1, 90)) batch.delete(key);
  await writeBatch(batch, false);
  const { iterate } = engine;
  let polls = 0;
  engine.iterate = (range) => {
    polls++;
    return iterate(range);
  };
  await new PairVerifier(engine).verify(pairs);
  t.is(polls, 1);
});

test('deleting, purging or evicting a key also deletes its expiry hint', async (t) => {
  const fixture = await StoreFixture.start();
  await apply(
    fixture,
    ['deleted', 'purged', 'evicted', 'kept'].map((key) => ({ key, value: 'x', expiresAtMs: dayMs })),
  );
  await apply(fixture, [
    { key: 'deleted' },
    { key: 'purged', kind: CommandKind.Purge },
    { key: 'evicted', kind: CommandKind.Evict, revision: 3 },
  ]);
  await fixture.sync();
  t.deepEqual(
    (await fixture.store.expiryHints.dueHints(dayMs, undefined, 10)).map(({ key }) => key.toString()),
    ['kept'],
  );
});

test('the hints of blindly overwritten values do not pile up, and every key keeps its own', async (t) => {
  const fixture = await StoreFixture.start({ minHintsPerPass: 50, cacheBytes: 0 });
  const keys = names(100);
  let max = 0;
  for (let round = 1; round <= 12; round++) {
    await apply(
      fixture,
      keys.map((key) => ({ key, value: 'x', expiresAtMs: dayMs + round })),
    );
    await fixture.sync();
    max = Math.max(max, fixture.expiryHints);
    await fixture.store.expiryHints.untilIdle();
    // The restart empties the cache.
    await fixture.restart();
  }
  t.is(max, 200);
  const left = await fixture.store.expiryHints.dueHints(2 * dayMs, undefined, 1000);
  t.deepEqual(
    left.map(({ key, expiresAtMs }) => `${key} ${expiresAtMs}`).sort(),
    keys.map((key) => `${key} ${dayMs + 12}`).sort(),
  );
});

test('a check of many hints reads a few large values at a time', async (t) => {
  const fixture = await StoreFixture.start();
  const { engine, store } = fixture;
  const value = 'x'.repeat(256 * 1024);
  await apply(
    fixture,
    names(64).map((key) => ({ key, value, expiresAtMs: dayMs })),
  );
  await fixture.sync();
  const { getMany } = engine;
  const reads: number[] = [];
  engine.getMany = (keys, callback) => {
    reads.push(keys.length);
    getMany(keys, callback);
  };
  t.is(await store.expiryHints.dropStale(await store.expiryHints.dueHints(dayMs, undefined, 512)), 0);
  t.deepEqual(reads, [16, 15, 15, 15, 3]);
});

test('the hints of a removed bucket are deleted before they are due', async (t) => {
  const fixture = await StoreFixture.start({ minHintsPerPass: 50 });
  await apply(
    fixture,
    names(100).map((key) => ({ key, value: 'x', expiresAtMs: dayMs })),
  );
  await fixture.store.expiryHints.untilIdle();
  t.is(fixture.expiryHints, 100);
  await apply(fixture, [{ key: '', drop: true }]);
  await until('the hints are gone', () => fixture.expiryHints === 0);
  t.is(fixture.store.expiryHints.prunedHintCount, 100);
});

test('a key that was deleted many times keeps one hint for its versions', async (t) => {
  const fixture = await StoreFixture.start({ minHintsPerPass: 30 });
  const { expiryHints } = fixture.store;
  expiryHints.setBucketTtls([{ id: bucket, ttlMs: dayMs }]);
  const of = { key: 'a', maxVersions: 3, versionsTtlMs: dayMs };
  for (let timeMs = 1001; timeMs <= 1030; timeMs++) {
    const reclaim = { ...of, kind: CommandKind.Reclaim, expiresAtMs: timeMs };
    await fixture.apply({ featureLevel, timeMs, commands: [{ ...of, value: 'x' }, of, reclaim] });
  }
  await expiryHints.untilIdle();
  t.deepEqual(
    (await expiryHints.dueHints(2 * dayMs, undefined, 100)).map(({ expiresAtMs }) => expiresAtMs),
    [1030 + dayMs],
  );
});

test('a hint found stale stays if a later write needs it, also when a digest flushes that write early', async (t) => {
  const fixture = await StoreFixture.start();
  const { expiryHints } = fixture.store;
  const put = { key: 'a', value: 'x', expiresAtMs: dayMs };
  await apply(fixture, [put]);
  await fixture.sync();
  const found = await expiryHints.dueHints(dayMs, undefined, 10);
  await apply(fixture, [{ ...put, expiresAtMs: 0 }]);
  t.is(await expiryHints.dropStale(found), 1);
  await apply(fixture, [put, { kind: CommandKind.Digest, bucketId: 0, key: '' }]);
  await fixture.sync();
  t.is(fixture.expiryHints, 1);
});

test('a hint that was found stale stays if a snapshot brings its key back', async (t) => {
  const put = { key: 'a', value: 'x', expiresAtMs: dayMs };
  const [source, fixture] = [await StoreFixture.start(), await StoreFixture.start()];
  for (const each of [source, fixture]) await apply(each, [put]);
  await fixture.sync();
  const found = await fixture.store.expiryHints.dueHints(dayMs, undefined, 10);
  for (const each of [source, fixture]) await apply(each, [{ ...put, expiresAtMs: 0 }]);
  await apply(source, [put]);
  const { path, metadata } = await source.stageSnapshot(fixture.files);
  await fixture.sync();
  t.is(await fixture.store.expiryHints.dropStale(found), 1);
  await fixture.store.installSnapshot(testShard, path, metadata);
  await fixture.sync();
  t.is(fixture.expiryHints, 1);
});

test('a key that is missing while a snapshot is installed keeps its hint', async (t) => {
  const fixture = await StoreFixture.start();
  const { store, files, engine } = fixture;
  await apply(fixture, [{ key: 'a', value: 'x', expiresAtMs: dayMs }]);
  const { path, metadata } = await fixture.stageSnapshot();
  const found = await store.expiryHints.dueHints(dayMs, undefined, 10);
  const read = files.read.bind(files);
  const dropped: number[] = [];
  files.read = async (path) => {
    if (!engine.dump().some(([key]) => isDataKey(key))) dropped.push(await store.expiryHints.dropStale(found));
    return read(path);
  };
  await store.installSnapshot(testShard, path, metadata);
  t.deepEqual(dropped, [0]);
});

test("a removed key keeps its only hint, whatever that hint's time is", async (t) => {
  const fixture = await StoreFixture.start();
  const { expiryHints } = fixture.store;
  expiryHints.setBucketTtls([{ id: bucket, ttlMs: dayMs }]);
  const of = { key: 'a', maxVersions: 3, versionsTtlMs: dayMs };
  await apply(fixture, [{ ...of, value: 'x' }, of]);
  await fixture.sync();
  const found = await expiryHints.dueHints(2 * dayMs, undefined, 10);
  t.deepEqual([found.length, await expiryHints.dropStale(found)], [1, 0]);
});

test('no backup builds on a cut after a record of versions that were forgotten at its revision is dropped', async (t) => {
  const fixture = await StoreFixture.start(limits(1));
  const keys = names(11).map((key) => ({ key, maxVersions: 2 }));
  await apply(
    fixture,
    keys.flatMap((of) => [{ ...of, value: 'x' }, of]),
  );
  const value = encodeBarrier({ cut: 'weekly', replicaId: 9 }).toString('latin1');
  await apply(fixture, [{ kind: CommandKind.Barrier, bucketId: 0, key: '', value }]);
  const isKnownAfterForgetting = async (some: typeof keys): Promise<boolean> => {
    await apply(
      fixture,
      some.map(({ key }) => ({ key, kind: CommandKind.Reclaim })),
    );
    await fixture.trimRemovals();
    await fixture.sync();
    const [first] = await readAllOrThrow(fixture.engine, [removalKey(testShard, 0)]);
    return hasAllRemovalsSince(first as Buffer, 22);
  };
  t.true(await isKnownAfterForgetting(keys.slice(0, 10)));
  t.false(await isKnownAfterForgetting(keys.slice(10)));
});
