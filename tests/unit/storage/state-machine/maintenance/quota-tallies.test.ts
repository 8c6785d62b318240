/**
 * Goal: a shard knows its exact usage per bucket, and evicts only the chosen keys. Method: entries applied to a store.
 */
import { setImmediate } from 'node:timers/promises';
import test from '#ava';
import { type ShardId, shardId } from '../../../../../src/base/index.js';
import { ringHash, ringSize } from '../../../../../src/protocol/ring/index.js';
import {
  CommandKind,
  codeNumber,
  encodeCommandBatch,
  encodeFullBuckets,
  encodeSplitRecord,
} from '../../../../../src/protocol/wire/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import type { BucketTally } from '../../../../../src/storage/state-machine/index.js';
import {
  bucket,
  type CommandSpec,
  command,
  entryAt,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';

const apply = (fixture: StoreFixture, ...commands: CommandSpec[]) =>
  fixture.apply({ featureLevel: formatFor('exactQuotas') - 1, commands });

async function counted({ store }: StoreFixture): Promise<BucketTally> {
  const tally = store.quotaTallies.tallyOf(testShard, bucket) as BucketTally;
  while (tally.state === 'waiting' || tally.state === 'counting') await setImmediate();
  return tally;
}

const keys = Array.from({ length: 500 }, (_, at) => `key-${1000 + at}`);

/** Each key counts for 10 bytes, and few of them are cached. */
async function filled(): Promise<StoreFixture> {
  const fixture = await StoreFixture.start({ cacheBytes: 2000 });
  await apply(fixture, ...keys.map((key) => ({ key, value: 'ab' })));
  return fixture;
}

test('writes during a recount count once, including those that were unflushed when it began', async (t) => {
  const fixture = await filled();
  await fixture.sync();
  const waiting = apply(fixture, { key: 'key-1000' }, { key: 'key-1001', value: 'abc' }, { key: 'other' });
  t.is(fixture.store.quotaTallies.tallyOf(testShard, bucket)?.state, 'waiting');
  await waiting;
  await apply(fixture, { key: 'key-1002', value: '' }, { key: 'key-1003' }, { key: 'new', value: 'a' });
  await apply(fixture, { key: 'new', value: 'abcd' }, { key: 'elsewhere', value: 'a', bucketId: 2 });
  const expected = { state: 'counted', bytes: 5000 - 10 + 1 - 2 - 10 + 7, keys: 499 };
  t.like(await counted(fixture), expected);
  await fixture.sync();
  await fixture.restart();
  t.like(await counted(fixture), expected);
});

test('a shard is recounted when its arc changes, and after a snapshot', async (t) => {
  const fixture = await filled();
  const whole = await counted(fixture);
  const other = await StoreFixture.start();
  await apply(other, { key: 'old', value: 'a' });
  t.like(await counted(other), { bytes: 4 });
  const { path, metadata } = await fixture.stageSnapshot(other.files);
  await other.store.installSnapshot(testShard, path, metadata);
  t.like(await counted(other), { bytes: 5000 });

  fixture.store.setArcResolver(() => ({ start: 0, end: ringSize / 2 }));
  const left = keys.filter((key) => ringHash(Buffer.from(key)) < ringSize / 2).length;
  t.like(await counted(fixture), { bytes: 10 * left, keys: left });
  t.is(whole.state, 'over');
});

test('the halves of a midpoint split know their usage at once, and other halves are recounted', async (t) => {
  const fixture = await filled();
  const { quotaTallies } = fixture.store;
  await counted(fixture);
  const [deleted, left] = [keys.slice(0, 100), keys.slice(100)];
  await apply(fixture, ...deleted.map((key) => ({ key, maxVersions: 2 })));
  const expected = (start: number, end: number) => {
    const exists = (key: string): boolean => ringHash(Buffer.from(key)) >= start && ringHash(Buffer.from(key)) < end;
    const [removedKeys, live] = [deleted.filter(exists).length, left.filter(exists).length];
    const removedBytes = 34 * removedKeys;
    return { state: 'counted', keys: live + removedKeys, bytes: 10 * live + removedBytes, removedKeys, removedBytes };
  };
  const split = (at: number, into: ShardId) => {
    const value = encodeSplitRecord({ at, into }).toString('latin1');
    return apply(fixture, { kind: CommandKind.Split, bucketId: 0, key: '', value });
  };
  for (const [at, into] of [
    [ringSize / 2, shardId(2)],
    [ringSize / 4, shardId(3)],
  ] as const) {
    await split(at, into);
    const lower = quotaTallies.tallyOf(testShard, bucket);
    t.like(lower, expected(0, at));
    t.like(quotaTallies.tallyOf(into, bucket), expected(at, 2 * at));
    while (lower?.upperHalfTally?.state !== 'counted') await setImmediate();
  }
  await split(ringSize / 16, shardId(4));
  t.is(quotaTallies.tallyOf(testShard, bucket)?.state, 'counting');
  t.like(await counted(fixture), expected(0, ringSize / 16));
});

test('an eviction spares a key that was written since it was chosen, and a leased key', async (t) => {
  const fixture = await StoreFixture.start();
  const evict = async (key: string, revision = 0): Promise<boolean | undefined> =>
    (await apply(fixture, { kind: CommandKind.Evict, key, revision }))[0]?.found;
  const [chosen, newer] = await apply(fixture, { key: 'a', value: '1' }, { key: 'a', value: '2' });
  t.false(await evict('a', chosen?.revision));
  t.is(await fixture.readText('a'), '2');
  t.true(await evict('a', newer?.revision));
  t.is(await fixture.readText('a'), undefined);
  t.false(await evict('a', newer?.revision));

  await apply(fixture, { kind: CommandKind.GrantLease, key: 'l', expiresAtMs: 60_000 });
  const [leased] = await apply(fixture, { key: 'l', value: 'mine', lease: ['l', 0] });
  t.false(await evict('l', leased?.revision));
  t.is(await fixture.readText('l'), 'mine');
});

test('a full bucket refuses every write with versions below the level of exact quotas, as release 0.2 does', async (t) => {
  const put = { key: 'a', value: 'x', maxVersions: 2 };
  const commands = [{ ...command(put), fullBuckets: encodeFullBuckets([bucket]) }];
  const codes: (number | undefined)[] = [];
  for (const featureLevel of [formatFor('exactQuotas') - 1, formatFor('exactQuotas')]) {
    const fixture = await StoreFixture.start();
    await fixture.apply({ featureLevel, commands: [put, put, put] });
    const data = encodeCommandBatch({ timeStampMs: 1000, featureLevel, sessions: [], commands });
    const [applied] = await fixture.applyEntries([{ ...entryAt(fixture.nextIndex, { commands: [] }), data }]);
    codes.push(applied?.outcomes[0]?.code);
  }
  t.deepEqual(codes, [codeNumber('BUCKET_FULL'), 0]);
});
