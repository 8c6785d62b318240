/** Goal: a shard applies a writer's calls on a key in order or not at all. Method: entries over the in-memory engine. */
import test from '#ava';
import { newestFeatureLevel, shardId } from '../../../../../src/base/index.js';
import { ringHash } from '../../../../../src/protocol/ring/index.js';
import {
  CommandKind,
  codeNumber,
  encodeSplitRecord,
  OrderRefusal,
  okCode,
  writerIdOfClient,
} from '../../../../../src/protocol/wire/index.js';
import { maxEntryReadBytes } from '../../../../../src/storage/state-machine/commands/entry-order.js';
import type { AppliedEntry, Outcome } from '../../../../../src/storage/state-machine/index.js';
import { SystemKind } from '../../../../../src/storage/state-machine/records/keys.js';
import {
  keyFenceLifetimeMs,
  maxFencedWriters,
  maxKeyFences,
} from '../../../../../src/storage/state-machine/sessions/key-fences.js';
import {
  bucket,
  type CommandSpec,
  type EntrySpec,
  entryAt,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';

const { Fenced, OutOfOrder, ReadTooLarge } = OrderRefusal;
const featureLevel = newestFeatureLevel;
const client = 'client-1';
const writer = writerIdOfClient(client);

const entry = (...commands: CommandSpec[]): EntrySpec => ({ featureLevel, client, ackedBelow: 1, commands });
const put = (callSequence: number, more: Partial<CommandSpec> = {}): CommandSpec => ({
  key: 'k',
  value: `v${callSequence}`,
  sequence: callSequence,
  order: { callSequence },
  ...more,
});
const get = (callSequence: number, more: Partial<CommandSpec> = {}) =>
  put(callSequence, { kind: CommandKind.Get, value: '', ...more });
const fence = (callSequence: number, key = 'k'): CommandSpec => ({
  kind: CommandKind.FenceKey,
  key,
  order: { callSequence, writer },
});
const next = (spec: CommandSpec): CommandSpec => ({
  ...spec,
  order: { ...spec.order, predecessor: (spec.order?.callSequence ?? 0) - 1 },
});
const codes = async (outcomes: Promise<readonly Outcome[]>) => (await outcomes).map(({ code }) => code);

test('a fence refuses only the lower calls of its writer on its key, and is never lowered', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel, commands: [fence(9), fence(2)] });
  t.is(fixture.store.revisionOf(testShard), 0);
  const others = [
    put(4, { key: 'other' }),
    put(5, { bucketId: 2 }),
    put(6, { order: { callSequence: 6, writer: 1 } }),
    put(7, { order: {} }),
    put(9),
  ];
  t.deepEqual(await codes(fixture.apply(entry(...others, put(8)))), [...others.map(() => okCode), Fenced]);
  t.is(await fixture.readText('k'), 'v9');
});

test('a fenced copy leaves its request id unused, and a remembered outcome goes before the fence', async (t) => {
  const fixture = await StoreFixture.start();
  const request = (callSequence: number) =>
    fixture.apply({ featureLevel, client: 'request1', commands: [put(1, { order: { callSequence, writer } })] });
  await fixture.apply(entry(fence(2)));
  t.deepEqual(await codes(request(1)), [Fenced]);
  const retry = await request(2);
  t.is(retry[0]?.code, okCode);
  t.deepEqual(await request(1), retry);
});

test('fences survive a restart, a snapshot and a split, and replicas keep equal records', async (t) => {
  const [fixture, target] = [await StoreFixture.start(), await StoreFixture.start()];
  const middle = 2 ** 31;
  const keyIn = (isUpper: boolean) =>
    [...'abcdefghijkl'].find((key) => ringHash(Buffer.from(key)) >= middle === isUpper) as string;
  const [lower, upper] = [keyIn(false), keyIn(true)];
  await fixture.apply(entry(fence(3, lower), fence(5, upper), fence(5, lower)));
  await fixture.sync();
  const { path, metadata } = await fixture.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  await target.restart();
  for (const replica of [fixture, target]) {
    t.deepEqual(await codes(replica.apply(entry(put(4, { key: lower }), fence(6)))), [Fenced, okCode]);
    await replica.sync();
  }
  t.deepEqual(target.dump(), fixture.dump());
  const value = encodeSplitRecord({ at: middle, into: shardId(2) }).toString('latin1');
  await fixture.apply({ featureLevel, commands: [{ kind: CommandKind.Split, bucketId: 0, key: '', value }] });
  const late = entryAt(fixture.nextIndex, entry(put(4, { key: upper })));
  const [half] = await new Promise<readonly AppliedEntry[]>((resolve) =>
    fixture.store.apply(shardId(2), [late], resolve),
  );
  t.is(half?.outcomes[0]?.code, Fenced);
  t.deepEqual(await codes(fixture.apply(entry(put(4, { key: lower }), fence(7, upper)))), [
    Fenced,
    codeNumber('WRONG_SHARD'),
  ]);
});

test('replicas agree on evicted fences and on those of a dropped bucket, after a snapshot and a split', async (t) => {
  const [fixture, target] = [await StoreFixture.start(), await StoreFixture.start()];
  const crowd = Array.from({ length: maxKeyFences + 1 }, (_, at) => fence(3, `k${at}`));
  await fixture.apply(entry(...crowd, { ...fence(9), bucketId: 2 }));
  const drop = { kind: CommandKind.DropBucket, bucketId: 2, key: '' };
  t.deepEqual(await codes(fixture.apply(entry(put(4), drop, put(5)))), [okCode, okCode, Fenced]);
  await fixture.sync();
  const { path, metadata } = await fixture.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  await target.restart();
  const late = [put(5), put(2, { key: 'k0' })];
  for (const replica of [fixture, target]) {
    t.deepEqual(await codes(replica.apply(entry(...late, fence(4, 'a')))), [Fenced, Fenced, okCode]);
    await replica.sync();
  }
  t.deepEqual(target.dump(), fixture.dump());
  const value = encodeSplitRecord({ at: 2 ** 16, into: shardId(2) }).toString('latin1');
  await fixture.apply({ featureLevel, commands: [{ kind: CommandKind.Split, bucketId: 0, key: '', value }] });
  const [half] = await new Promise<readonly AppliedEntry[]>((resolve) =>
    fixture.store.apply(shardId(2), [entryAt(fixture.nextIndex, entry(...late))], resolve),
  );
  t.like(half?.outcomes, [{ code: Fenced }, { code: Fenced }]);
});

test('the child of a split reads no fence, and continues like one that has read them', async (t) => {
  const child = shardId(2);
  const dumps: (readonly string[])[] = [];
  for (const restarts of [false, true]) {
    const fixture = await StoreFixture.start();
    await fixture.apply(entry(fence(3, 'a'), fence(5), fence(4, 'a')));
    const { engine } = fixture;
    const { iterate } = engine;
    engine.iterate = (range) => {
      t.not(range.gte[3], SystemKind.KeyFences);
      return iterate(range);
    };
    const value = encodeSplitRecord({ at: 1, into: child }).toString('latin1');
    await fixture.apply({ featureLevel, commands: [{ kind: CommandKind.Split, bucketId: 0, key: '', value }] });
    engine.iterate = iterate;
    if (restarts) {
      await fixture.store.close();
      await fixture.restart();
      await fixture.store.openShard(child);
    }
    const late = entryAt(fixture.nextIndex, entry(put(4), fence(9, 'a'), fence(9, 'b')));
    const applied = await new Promise<readonly AppliedEntry[]>((resolve) =>
      fixture.store.apply(child, [late], resolve),
    );
    t.like(applied[0]?.outcomes, [{ code: Fenced }, { code: okCode }, { code: okCode }]);
    t.false(fixture.store.isFenced(testShard, { bucketId: bucket, key: Buffer.from('a') }, writer, 8));
    await fixture.sync();
    dumps.push(fixture.dump().filter((line) => Buffer.from(line, 'hex')[3] === SystemKind.KeyFences));
  }
  t.is(dumps[0]?.length, 5);
  t.deepEqual(dumps[0], dumps[1]);
});

test('a fence expires by session time, which a clock that jumps ahead does not advance', async (t) => {
  const fixture = await StoreFixture.start();
  let timeMs = 100 * keyFenceLifetimeMs;
  async function fencesAfter(ms: number): Promise<number> {
    for (const endMs = timeMs + ms; timeMs < endMs; timeMs += 10_000)
      await fixture.apply({ featureLevel, timeMs, commands: [] });
    await fixture.sync();
    await fixture.restart();
    return fixture.store.keyFences;
  }
  await fixture.apply(entry(fence(2)));
  t.is(await fencesAfter(keyFenceLifetimeMs), 1);
  t.is(await fencesAfter(keyFenceLifetimeMs / 2), 0);
});

test('beyond the limit the oldest fence is evicted, and its call stays refused', async (t) => {
  const fixture = await StoreFixture.start();
  const fences = Array.from({ length: maxKeyFences }, (_, at) => fence(at === 2 ? 3 : 5, `k${at}`));
  await fixture.apply(entry({ ...fence(5), bucketId: 2 }, ...fences, fence(9, 'k0'), fence(9, 'a'), fence(9, 'b')));
  t.is(fixture.store.keyFencesEvicted, 2);
  await fixture.sync();
  await fixture.restart();
  const late = [put(8, { key: 'k0' }), put(4, { key: 'k1' }), put(2, { key: 'k2' }), put(1, { bucketId: 2 })];
  t.deepEqual(await codes(fixture.apply(entry(...late))), Array(4).fill(Fenced));
  const others = [put(5), put(3, { bucketId: 2, key: 'k1' }), put(6, { order: { callSequence: 1, writer: 1 } })];
  t.deepEqual(await codes(fixture.apply(entry(...others))), Array(3).fill(okCode));
  t.is(fixture.store.keyFences, maxKeyFences + 2);
});

test('a bucket with too many writers refuses only the fences of its new writers', async (t) => {
  const fixture = await StoreFixture.start();
  const fenceOf = (writer: number, key = 'k') => ({ ...fence(5, key), order: { callSequence: 5, writer } });
  await fixture.apply(entry(...Array.from({ length: maxFencedWriters }, (_, at) => fenceOf(at + 1))));
  const further = entry(fence(5), { ...fence(5), bucketId: 2 }, fenceOf(2, 'other'), fence(5));
  t.deepEqual(await codes(fixture.apply(further)), [codeNumber('BUSY'), okCode, okCode, codeNumber('BUSY')]);
  t.deepEqual(await codes(fixture.apply(entry(put(1, { order: { callSequence: 1, writer: 1 } })))), [Fenced]);
});

test('a batch goes on after a conflict, and stops unrecorded at a missing predecessor', async (t) => {
  const fixture = await StoreFixture.start();
  const first = entry(put(1), next(put(2, { absent: true })), next(put(3)), next(put(5)), next(put(6)));
  t.deepEqual(await codes(fixture.apply(first)), [okCode, codeNumber('CONFLICT'), okCode, OutOfOrder, OutOfOrder]);
  t.deepEqual(await codes(fixture.apply(entry(next(put(4))))), [OutOfOrder]);
  await fixture.apply(entry(put(3), next(put(4)), next(put(5)), next(put(6))));
  t.is(await fixture.readText('k'), 'v6');
});

test('neither a recalled outcome, a stale duplicate nor another writer continues a batch', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply(entry(put(2)));
  t.deepEqual(await codes(fixture.apply(entry(next(put(2)), next(put(3))))), [okCode, OutOfOrder]);
  const stale = { ...entry(put(2), next(put(3))), ackedBelow: 3 };
  t.deepEqual(await codes(fixture.apply(stale)), [codeNumber('SESSION_EXPIRED'), OutOfOrder]);
  const foreign = put(4, { order: { callSequence: 4, writer: 1 } });
  t.deepEqual(await codes(fixture.apply(entry(foreign, next(put(5))))), [okCode, OutOfOrder]);
});

test('a resent batch reads what it read the first time, also after a restart', async (t) => {
  const fixture = await StoreFixture.start();
  const batch = entry(get(1), next(put(2, { expiresAtMs: 5000 })), next(get(3)), next(put(4)));
  const outcomes = await fixture.apply(batch);
  t.false(outcomes[0]?.found);
  t.deepEqual(outcomes[2], { code: okCode, revision: 1, found: true, number: 5000, oldValue: Buffer.from('v2') });
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(await fixture.apply(batch), outcomes);
});

test('a read that was too large stops every copy of its batch', async (t) => {
  const fixture = await StoreFixture.start();
  const batch = entry(put(1), next(get(2, { maxValueBytes: 1 })), next(put(3)));
  t.deepEqual(await codes(fixture.apply(batch)), [okCode, ReadTooLarge, OutOfOrder]);
  await fixture.apply({ featureLevel, commands: [{ key: 'k', value: 's' }] });
  t.deepEqual(await codes(fixture.apply(batch)), [okCode, ReadTooLarge, OutOfOrder]);
});

test('the reads of one entry return a bounded number of bytes', async (t) => {
  const fixture = await StoreFixture.start();
  const large = put(1, { value: 'x'.repeat(maxEntryReadBytes / 2) });
  t.deepEqual(await codes(fixture.apply(entry(large, get(2), get(3), get(4)))), [okCode, okCode, okCode, OutOfOrder]);
  t.deepEqual(await codes(fixture.apply(entry(get(4)))), [okCode]);
});
