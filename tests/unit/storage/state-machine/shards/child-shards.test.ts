/** Goal: the halves of a split do not interfere with each other in one store. Method: the in-memory engine. */
import test from '#ava';
import { bucketId, newestFeatureLevel, type ShardId, shardId } from '../../../../../src/base/index.js';
import { ringHash } from '../../../../../src/protocol/ring/index.js';
import { CommandKind, encodeSplitRecord } from '../../../../../src/protocol/wire/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import { type AppliedEntry, reusedIdOutcome } from '../../../../../src/storage/state-machine/index.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { decodePosition } from '../../../../../src/storage/state-machine/shards/shard-records.js';
import { pendingLimits } from '../../../../../src/storage/state-machine/shards/write-pipeline.js';
import { indexOn } from '../../../../support/storage/index-fixture.js';
import {
  type CommandSpec,
  type EntrySpec,
  entryAt,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const half = shardId(2);
const middle = 2 ** 31;
const keys = Array.from({ length: 40 }, (_, at) => `key-${at}`);
const featureLevel = newestFeatureLevel;

async function filled(): Promise<StoreFixture> {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel, commands: keys.map((key) => ({ key, value: 'here' })) });
  return fixture;
}

const split = (fixture: StoreFixture, level = featureLevel) => {
  const value = encodeSplitRecord({ at: middle, into: half }).toString('latin1');
  return fixture.apply({ featureLevel: level, commands: [{ kind: CommandKind.Split, bucketId: 0, key: '', value }] });
};

test('clearing a shard deletes only its own arc, whatever arc an empty shard would claim', async (t) => {
  const fixture = await filled();
  await split(fixture);
  await fixture.store.clearShard(testShard);
  const values = await Promise.all(keys.map((key) => fixture.readText(key)));
  t.deepEqual(
    keys.filter((_, at) => values[at] !== undefined),
    keys.filter((key) => ringHash(Buffer.from(key)) >= middle),
  );
});

test('an index created while a half opens does not count as built there', async (t) => {
  const fixture = await filled();
  const { store } = fixture;
  const index = indexOn(1, '$');
  const openShard = store.openShard.bind(store);
  const builtParts: (number | undefined)[] = [];
  store.indexes.setDesired([index], 10);
  while (store.indexes.builtFractionOf(testShard, index) !== 1) await new Promise((resolve) => setImmediate(resolve));
  store.openShard = (id, tables) => {
    const opened = openShard(id, tables);
    store.indexes.setDesired([index], 11);
    builtParts.push(store.indexes.builtFractionOf(half, index));
    return opened;
  };
  await split(fixture);
  t.deepEqual(builtParts, [undefined], 'nothing is said of it before its state is loaded');
  t.is(store.indexes.builtFractionOf(half, index), 1);
});

test('a store closes while a split waits for a stalled engine', async (t) => {
  const fixture = await filled();
  const pipeline = fixture.store['writePipeline'];
  await new Promise<void>((waits) => {
    pipeline.whenWritten = () => waits();
    void split(fixture).catch(() => {});
  });
  await fixture.store.splitter.stop();
  t.false(fixture.store.isShardOpen(half));
});

const isInHalf = (key: string): boolean => ringHash(Buffer.from(key)) >= middle;

test('the outcome of a request id keeps the kind of its write in a snapshot and in both halves', async (t) => {
  const fixture = await StoreFixture.start();
  const request = (...commands: readonly CommandSpec[]) => ({ featureLevel, client: 'request1', commands });
  const increment = (key: string) => ({ kind: CommandKind.Increment, key, value: '1', sequence: 1 });
  const [kept, given] = [keys.find((key) => !isInHalf(key)), keys.find(isInHalf)] as [string, string];
  const first = await fixture.apply(request(increment(kept), increment(given)));
  async function repeated({ store }: StoreFixture, shard: ShardId, index: number, key: string) {
    const entries = [increment(key), { key, value: 'other', sequence: 1 }].map((one, at) =>
      entryAt(index + at, request(one)),
    );
    return new Promise((resolve) =>
      store.apply(shard, entries, (all) => resolve(all.flatMap(({ outcomes }) => outcomes))),
    );
  }
  await fixture.sync();
  const target = await StoreFixture.start();
  const { path, metadata } = await fixture.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(await repeated(target, testShard, 2, given), [first[1], reusedIdOutcome]);
  await split(fixture);
  t.deepEqual(await repeated(fixture, testShard, 3, kept), [first[0], reusedIdOutcome]);
  t.deepEqual(await repeated(fixture, half, 3, given), [first[1], reusedIdOutcome]);
  t.deepEqual([await fixture.readText(kept), await fixture.readText(given)], ['1', '1']);
});

test('a split hands over leased keys, legacy records and orphans unchanged', async (t) => {
  const fixture = await StoreFixture.start();
  const tag = `{${keys.find(isInHalf)}}`;
  const grant = { kind: CommandKind.GrantLease, key: `${tag}/lease`, expiresAtMs: 6000 };
  const put = (key: string): CommandSpec => ({ key: `${tag}/${key}`, value: 'x', lease: [grant.key, 0] });
  await fixture.apply({ featureLevel: formatFor('leaseRecords') - 1, commands: [grant, put('old')] });
  const replaced = { drop: true, key: '', value: 'keeps leases', bucketId: 2 } as const;
  await fixture.apply({ featureLevel, commands: [put('new'), { ...grant, bucketId: 2 }, replaced] });
  await split(fixture);
  for (const source of ['memory', 'the engine']) {
    const leases = fixture.store.leasesOf(half);
    const held = [...leases].map((lease) => [...lease.keys].map(({ key, isUnmigrated }) => `${key} ${isUnmigrated}`));
    t.deepEqual(held, [[`${tag}/old true`, `${tag}/new false`], []], source);
    t.deepEqual([leases.unmigrated.leases.size, leases.unmigrated.keys.size], [1, 1], source);
    t.is([...leases.orphansWithSameTag(bucketId(2), Buffer.from(tag))].length, 1, source);
    t.like(fixture.store.leasesOf(testShard), { size: 0, keyCount: 0, bytes: 0 }, source);
    await fixture.restart();
    await fixture.store.openShard(half);
  }
});

test('a split reads no value, version, index entry, request id or lease while it holds its shard', async (t) => {
  const fixture = await StoreFixture.start();
  const { store, engine } = fixture;
  store.indexes.setDesired([indexOn(1, '$')], 10);
  const commands = keys.flatMap((key): CommandSpec[] => [
    { kind: CommandKind.GrantLease, key: `{${key}}`, expiresAtMs: 6000 },
    { key: `{${key}}/leased`, value: '1', lease: [`{${key}}`, 0] },
    { key, value: '2', maxVersions: 3 },
    { key, value: '3', maxVersions: 3, sequence: 1 },
  ]);
  await fixture.apply({ featureLevel, client: 'request1', commands });
  await until('the index is built', () => store.indexes.builtFractionOf(testShard, indexOn(1, '$')) === 1);
  const { iterate } = engine;
  let records = 0;
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next = iterator.next.bind(iterator);
    iterator.next = (count, callback) =>
      next(count, (error, pairs) => {
        records += pairs.length;
        callback(error, pairs);
      });
    return iterator;
  };
  await split(fixture);
  t.true(records <= 2, `${records} records were read; the search for buckets reads the first key of each`);
  t.is(store.leasesOf(half).keyCount, keys.filter(isInHalf).length);
});

test('a split neither hashes nor decodes the names of leases and their keys again', async (t) => {
  const fixture = await StoreFixture.start();
  const { store } = fixture;
  const commands = keys.flatMap((key): CommandSpec[] => [
    { kind: CommandKind.GrantLease, key: `{${key}}`, expiresAtMs: 6000 },
    { key: `{${key}}/leased`, value: '1', lease: [`{${key}}`, 0] },
  ]);
  await fixture.apply({ featureLevel, commands });
  const { bytes } = store.leasesOf(testShard);
  let uses = 0;
  const names = [...store.leasesOf(testShard)].flatMap(({ name, keys }) => [name, ...[...keys].map(({ key }) => key)]);
  for (const name of names) {
    for (const method of ['indexOf', 'toString']) {
      Reflect.set(name, method, (...args: unknown[]) => {
        uses++;
        return Reflect.apply(Buffer.prototype[method], name, args);
      });
    }
  }
  await split(fixture);
  t.is(uses, 0);
  t.is(store.leasesOf(testShard).bytes + store.leasesOf(half).bytes, bytes);
  for (const source of ['memory', 'the engine']) {
    for (const id of [testShard, half]) {
      const leases = fixture.store.leasesOf(id);
      const own = keys.filter((key) => isInHalf(key) === (id === half));
      const named = keys.filter((key) => leases.find(bucketId(1), Buffer.from(`{${key}}`)));
      const holding = keys.filter((key) => leases.attachmentOf(bucketId(1), Buffer.from(`{${key}}/leased`)));
      t.deepEqual([named, holding, leases.size], [own, own, own.length], source);
    }
    await fixture.restart();
    await fixture.store.openShard(half);
  }
});

test('a split does not decode the sessions in memory, and each half then has its own', async (t) => {
  const fixture = await StoreFixture.start();
  const write = (sequence: number, key: string): EntrySpec => ({
    featureLevel,
    client: 'client-1',
    ackedBelow: 1,
    commands: [{ key, value: 'x', sequence }],
  });
  const [outcome] = await fixture.apply(write(1, keys.find(isInHalf) as string));
  await split(fixture);
  await fixture.apply(write(2, keys.find((key) => !isInHalf(key)) as string));
  const session = fixture.store['shards'].get(half)?.sessions.find('client-1');
  t.is(session?.recall(1), outcome);
  t.is(session?.recall(2), undefined);
});

test('a split at an older level gathers parked sessions into few batches, however short the pages of the engine are', async (t) => {
  const featureLevel = formatFor('sessionEpochs') - 1;
  const fixture = await StoreFixture.start({ sessions: { maxSessions: 1, maxOutcomes: 10, idleMs: 3_600_000 } });
  const { engine, store } = fixture;
  const write = (at: number): EntrySpec => ({
    featureLevel,
    client: String(at).padStart(8, '0'),
    ackedBelow: 1,
    commands: [{ key: keys.find(isInHalf) as string, value: 'x', sequence: 1 }],
  });
  for (let at = 1; at <= 50; at++) await fixture.apply(write(at));
  await fixture.sync();
  const { iterate, batch } = engine;
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next = iterator.next.bind(iterator);
    iterator.next = (_, callback) => next(2, callback);
    return iterator;
  };
  let batches = 0;
  engine.batch = () => {
    batches++;
    return batch();
  };
  await split(fixture, featureLevel);
  t.true(batches <= 4, `${batches} batches`);
  const retries = Array.from({ length: 50 }, (_, at) => entryAt(fixture.nextIndex + at, write(at + 1)));
  const applied = await new Promise<readonly AppliedEntry[]>((resolve) => store.apply(half, retries, resolve));
  t.deepEqual(
    applied.map(({ outcomes }) => outcomes[0]?.revision),
    retries.map((_, at) => at + 1),
  );
});

test('no batch has the position after a split without the new half, whatever the entry itself writes', async (t) => {
  const fixture = await StoreFixture.start({ pending: { ...pendingLimits(0), maxShardBytes: 1 } });
  const { engine } = fixture;
  // The 512th entry writes the session table, which makes a batch due.
  const entries = Array.from({ length: 511 }, () => entryAt(fixture.nextIndex++, { featureLevel, commands: [] }));
  await fixture.applyEntries(entries);
  await fixture.sync();
  const positionOf = (id: ShardId): number | undefined => {
    const record = engine.dump().find(([key]) => key.equals(systemKey(id, SystemKind.Position)));
    return record && decodePosition(id, record[1]).appliedIndex;
  };
  const seen = new Set<string>();
  const { batch } = engine;
  engine.batch = () => {
    const made = batch();
    const { write } = made;
    made.write = (sync, callback) => {
      write(sync, callback);
      seen.add(`${positionOf(testShard)} ${positionOf(half)}`);
    };
    return made;
  };
  await split(fixture);
  seen.delete('511 undefined');
  t.deepEqual([...seen], ['512 512']);
});
