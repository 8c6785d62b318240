/**
 * Goal: indexes and data agree after every applied entry, for any writes, during an index build, and after crashes and
 * snapshots.
 * Method: random entries; index results are compared with a full scan of the data.
 */
import test from '#ava';
import {
  type Clock,
  levelFor,
  newestFeatureLevel,
  randomBetween,
  seededRandom,
  systemClock,
} from '../../../../../src/base/index.js';
import { CommandKind } from '../../../../../src/protocol/wire/index.js';
import type { SnapshotPreload } from '../../../../../src/storage/state-machine/index.js';
import { sampled } from '../../../../support/sampled.js';
import { testSeed as seed } from '../../../../support/seed.js';
import { expectedKeys, findAll, indexOn } from '../../../../support/storage/index-fixture.js';
import { bucket, type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const indexes = [indexOn(1, '$.n'), indexOn(2, '$.tags'), indexOn(3, 'key:2'), indexOn(4, '$')];
const fieldTag = 0x66;
/** Limits so small that shards are flushed often, and never with everything that is applied. */
const pending = { maxShardBytes: 600, bytes: 2000, maxAddedKeys: 20, ageMs: 5, recordsPerTurn: 3 };

/** Each incarnation has its own clock, so that a crashed one does nothing more. */
function livesOf() {
  let life = 0;
  return {
    get clock(): Clock {
      const mine = ++life;
      const ifAlive = (action: () => void) => () => {
        if (life === mine) action();
      };
      return {
        ...systemClock,
        defer: (action) => systemClock.defer(ifAlive(action)),
        after: (ms, action) => systemClock.after(ms, ifAlive(action)),
      };
    },
  };
}

const pause = (ms = 1) => new Promise((resolve) => setTimeout(resolve, ms));

function commandsFrom(random: ReturnType<typeof seededRandom>) {
  const pick = (max: number) => randomBetween(random, 0, max);
  const some = [null, true, false, 0, -1.5, 2, 1e9, 'a', 'ab', 'b', 'é', 'a\u0000b', { deep: 1 }];
  const any = () => some[pick(some.length - 1)];
  const anyValue = () => {
    if (pick(9) === 0) return 'no JSON';
    if (pick(9) === 0) return String(pick(5));
    return JSON.stringify({ n: any(), tags: Array.from({ length: pick(4) }, any), rest: pick(1000) });
  };
  return (): CommandSpec => {
    const key = `k.${pick(3)}.${pick(8)}`;
    const what = pick(11);
    if (what < 5) return { key, value: anyValue(), expiresAtMs: pick(5) === 0 ? 1500 : 0 };
    if (what === 5) return { key, value: anyValue(), absent: true };
    if (what === 6) return { key, value: '1', kind: CommandKind.Increment };
    if (what === 7) return { key, value: ' ', kind: CommandKind.Append, maxValueBytes: 1000 };
    if (what === 8) return { key, value: '', kind: CommandKind.Touch, expiresAtMs: pick(1) * 1500 };
    if (what === 9) return { key, kind: CommandKind.Purge };
    return { key };
  };
}

async function checkAgreement(t: import('ava').ExecutionContext, fixture: StoreFixture, at: string, nowMs = 1000) {
  const { pairs } = await fixture.scan({ nowMs, maxBytes: 1e8 });
  const data = pairs.map(({ key, value }) => [key.toString('latin1'), value.toString('latin1')] as const);
  const asText = data.map(([key, value]) => [key, Buffer.from(value, 'latin1').toString()] as const);
  for (const index of indexes) {
    if (fixture.store.indexes.builtFractionOf(testShard, index) !== 1) continue;
    for (const reverse of [false, true]) {
      const found = await findAll(fixture, index, { reverse, nowMs });
      const expected = expectedKeys(index.on, asText, reverse);
      t.deepEqual(found.keys, expected, `${index.on} ${at}`);
      t.is(found.count, expected.length);
      t.deepEqual(
        found.values,
        expected.map((key) => data.find(([name]) => name === key)?.[1]),
      );
    }
  }
}

const built = (fixture: StoreFixture) =>
  until('the indexes are built', () =>
    indexes.every((index) => fixture.store.indexes.builtFractionOf(testShard, index) === 1),
  );

test('index results match the data after every entry', async (t) => {
  t.log(`seed ${seed}`);
  const next = commandsFrom(seededRandom(seed));
  const random = seededRandom(seed + 1);
  const fixture = await StoreFixture.start({ pending, cacheBytes: 3000 });
  fixture.store.indexes.setDesired(indexes, 10);
  await built(fixture);
  for (let at = 0; at < sampled(150, 40); at++) {
    const commands = Array.from({ length: randomBetween(random, 1, 4) }, next);
    await fixture.apply({ featureLevel: newestFeatureLevel, commands });
    if (randomBetween(random, 0, 3) === 0) await pause(0);
    await checkAgreement(t, fixture, `after entry ${at}`);
  }
  await checkAgreement(t, fixture, 'when times to live are over', 2000);
  t.deepEqual(fixture.failures, []);
});

test('an index is built alongside writes, and the build resumes after a crash', async (t) => {
  t.log(`seed ${seed}`);
  const next = commandsFrom(seededRandom(seed));
  const random = seededRandom(seed + 2);
  const lives = livesOf();
  const fixture = await StoreFixture.start({
    cacheBytes: 3000,
    get clock() {
      return lives.clock;
    },
  });
  const filler = 'x'.repeat(20_000);
  for (let at = 0; at < 60; at++) {
    const value = JSON.stringify({ n: at % 7, tags: [at, 'a'], filler });
    await fixture.apply({ featureLevel: newestFeatureLevel, commands: [{ key: `old.${at}`, value }, next()] });
  }
  const isHalfBuilt = () =>
    indexes.some((index) => {
      const part = fixture.store.indexes.builtFractionOf(testShard, index) ?? 0;
      return part > 0 && part < 1;
    });
  fixture.store.indexes.setDesired(indexes, 10);
  while (!isHalfBuilt()) await new Promise((resolve) => setImmediate(resolve));
  for (let life = 0; life < 12; life++) {
    fixture.store.indexes.setDesired(indexes, 10);
    for (let at = 0; at < life; at++) {
      await fixture.apply({
        featureLevel: newestFeatureLevel,
        commands: [next(), { key: `old.${at}`, value: '{"n":1}' }],
      });
      await pause(randomBetween(random, 0, 2));
    }
    await fixture.store.indexes.stop();
    // Let work in flight end: this incarnation must not write after the next one has started.
    await pause(10);
    if (life === 0) await fixture.sync();
    fixture.engine.crash(randomBetween(random, 0, 3));
    await fixture.restart();
    if (life === 0) t.true(isHalfBuilt());
    await checkAgreement(t, fixture, `after crash ${life}`);
  }
  fixture.store.indexes.setDesired(indexes, 10);
  await built(fixture);
  await checkAgreement(t, fixture, 'at the end');
});

test('an index with truncated lists gets the rest when the level rises, and serves queries meanwhile', async (t) => {
  const [index, oldLevel] = [indexOn(2, '$.tags'), levelFor('wholeLists') - 1];
  const list = (start: number, length = 300) =>
    JSON.stringify({ tags: Array.from({ length }, (_, at) => start + at), filler: 'x'.repeat(60_000) });
  const fixture = await StoreFixture.start();
  const put = (key: string, value: string) => fixture.apply({ featureLevel: oldLevel, commands: [{ key, value }] });
  const countOf = async (eq: number) => (await findAll(fixture, index, { conditions: { eq } })).count;
  fixture.store.indexes.setDesired([index], 10, oldLevel);
  await until('the index is built', () => fixture.store.indexes.builtFractionOf(testShard, index) === 1);
  for (let at = 0; at < 12; at++) await put(`k${at}`, list(0));
  await put('k0', list(-100));
  await put('k0', list(0));
  // An older release could not remove further entries.
  t.deepEqual([await countOf(-1), await countOf(255), await countOf(256)], [0, 12, 0]);
  await fixture.sync();
  await fixture.restart();

  fixture.store.indexes.setDesired([index], 11);
  t.is(fixture.store.indexes.builtFractionOf(testShard, index), 1);
  await put('k1', list(1));
  await put('k2', list(0, 10));
  await until('the lists are whole', async () => (await countOf(299)) === 11);
  await put('k3', list(0, 10));
  t.deepEqual([await countOf(0), await countOf(299), await countOf(300)], [11, 10, 1]);
  for (const reverse of [false, true]) t.is((await findAll(fixture, index, { reverse })).keys.length, 12);
  t.deepEqual(fixture.failures, []);
});

test('installing a snapshot derives the index entries, and leaves no old ones', async (t) => {
  const next = commandsFrom(seededRandom(seed));
  const [one, other] = [await StoreFixture.start({ pending }), await StoreFixture.start({ pending })];
  for (const fixture of [one, other]) {
    fixture.store.indexes.setDesired(indexes, 10);
    await built(fixture);
    for (let at = 0; at < 40; at++)
      await fixture.apply({ featureLevel: newestFeatureLevel, commands: [next(), next()] });
  }
  await one.apply({ featureLevel: newestFeatureLevel, commands: [next()] });
  const { path, metadata } = await one.stageSnapshot(other.files);
  await other.store.installSnapshot(testShard, path, metadata);
  t.is(other.store.indexes.builtFractionOf(testShard, indexes[0] as (typeof indexes)[0]), 1);
  await checkAgreement(t, other, 'after the snapshot');
  await Promise.all([one.sync(), other.sync()]);
  const entriesOf = ({ engine }: StoreFixture) => engine.dump().filter(([key]) => key[0] === fieldTag);
  t.deepEqual(entriesOf(other), entriesOf(one));
  await other.store.removeShard(testShard);
  t.is(entriesOf(other).length, indexes.length, 'what the indexes are over stays');
});

test('an index created while a snapshot is loaded has the keys of that snapshot', async (t) => {
  const [one, other] = [await StoreFixture.start({ pending }), await StoreFixture.start({ pending })];
  await one.apply({ featureLevel: newestFeatureLevel, commands: [{ key: 'old', value: '{"n":1}' }] });
  const { path, metadata } = await one.stageSnapshot(other.files);
  const load = other.store['load'].bind(other.store);
  other.store['load'] = async (shard) => {
    other.store.indexes.setDesired(indexes, 10);
    await pause(50);
    return load(shard);
  };
  await other.store.installSnapshot(testShard, path, metadata);
  await built(other);
  await checkAgreement(t, other, 'after the snapshot');
});

for (const isCommitted of [true, false]) {
  test(`an index dropped during a preload that is ${isCommitted ? 'committed' : 'undone'} leaves no entries`, async (t) => {
    const [one, other] = [await StoreFixture.start(), await StoreFixture.start()];
    const [kept, dropped] = [indexOn(1, '$.n'), indexOn(2, '$.m')];
    // Each half of the snapshot is larger than an engine batch.
    const value = JSON.stringify({ n: 1, m: 2, filler: 'x'.repeat(60_000) });
    const commands = Array.from({ length: 40 }, (_, at) => ({ key: `k${at}`, value }));
    await one.apply({ featureLevel: newestFeatureLevel, commands });
    const { path, metadata } = await one.stageSnapshot(one.files, 100_000);
    const bytes = one.files.staged.get(path) as Buffer;
    const recordsOf = ({ id }: typeof kept) =>
      other.engine.dump().filter(([key]) => key[0] === fieldTag && key.readUIntBE(3, 6) === id).length;
    other.store.indexes.setDesired([kept, dropped], 10);
    await until('the indexes are built', () => other.store.indexes.builtFractionOf(testShard, dropped) === 1);
    const preload = other.store.stateReplacer.preload(testShard) as SnapshotPreload;
    const noPauses = { pace: async () => {} };
    const half = bytes.length >> 1;
    await preload.add(bytes.subarray(0, half), noPauses);
    await preload.untilIdle();
    t.true(recordsOf(dropped) > 10);
    other.store.indexes.setDesired([kept], 11);
    await until('the dropped index is cleared', () => recordsOf(dropped) === 0);
    await preload.add(bytes.subarray(half), noPauses);
    if (isCommitted) await other.store.installSnapshot(testShard, preload, metadata);
    else preload.abort();
    await preload.untilIdle();
    t.is(recordsOf(dropped), 0);
    t.is(recordsOf(kept), 1 + (isCommitted ? commands.length : 0));
  });
}

test('a dropped index is gone at once, and its space is freed eventually', async (t) => {
  const next = commandsFrom(seededRandom(seed));
  const fixture = await StoreFixture.start({ pending });
  fixture.store.indexes.setDesired(indexes, 10);
  await built(fixture);
  for (let at = 0; at < 40; at++) await fixture.apply({ featureLevel: newestFeatureLevel, commands: [next(), next()] });
  fixture.store.indexes.setDesired([], 11);
  const left = () => fixture.engine.dump().filter(([key]) => key[0] === fieldTag).length;
  await until('no entry of an index is left', () => left() === 0);
  t.is(left(), 0);
  t.is(fixture.store.indexes.builtFractionOf(testShard, indexes[0] as (typeof indexes)[0]), undefined);
  await fixture.apply({
    featureLevel: newestFeatureLevel,
    commands: [next(), { key: 'k', bucketId: bucket, value: '1' }],
  });
  await fixture.sync();
  t.is(left(), 0);
});
