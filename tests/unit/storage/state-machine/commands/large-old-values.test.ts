/**
 * Goal: entries that touch many large values are applied within a byte budget, with the same results as without one.
 * Method: a store whose cache holds none of the values, over an engine that counts the bytes read.
 */
import { setImmediate } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import test from '#ava';
import { emptyBytes, newestFeatureLevel } from '../../../../../src/base/index.js';
import { CommandBuilder } from '../../../../../src/node/multiraft/groups/command-builder.js';
import { CommandKind, encodeTransactionStep, OperationKind, StepKind } from '../../../../../src/protocol/wire/index.js';
import type { Outcome } from '../../../../../src/storage/state-machine/index.js';
import { putOperation } from '../../../../support/builders/put-operation.js';
import { assertSameBytes } from '../../../../support/same-bytes.js';
import {
  bucket,
  type CommandSpec,
  command,
  entryAt,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const mebibyte = 1024 * 1024;
const value = 'x'.repeat(500_000);
const keys = Array.from({ length: 40 }, (_, at) => `key-${at}`);

async function filled(featureLevel: number = newestFeatureLevel, fields: Partial<CommandSpec> = {}) {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel, commands: keys.map((key) => ({ key, value, ...fields })) });
  await fixture.sync();
  await fixture.restart();
  return { fixture, reads: countReads(fixture) };
}

function countReads(fixture: StoreFixture) {
  const reads = { maxBytes: 0, bytes: 0 };
  const getMany = fixture.engine.getMany.bind(fixture.engine);
  fixture.engine.getMany = (asked, callback) =>
    getMany(asked, (error, values) => {
      const bytes = values.reduce((sum, found) => sum + (found?.length ?? 0), 0);
      reads.maxBytes = Math.max(reads.maxBytes, bytes);
      reads.bytes += bytes;
      callback(error, values);
    });
  return reads;
}

for (const featureLevel of [14, newestFeatureLevel]) {
  test(`removals read large values in portions, and keep none of their bytes (level ${featureLevel})`, async (t) => {
    const { fixture, reads } = await filled(featureLevel, { expiresAtMs: 5000 });
    const tally = fixture.store.quotaTallies.tallyOf(testShard, bucket);
    await until('the bucket is counted', () => tally?.state === 'counted');
    const { valueReader } = fixture.store;
    const peek = valueReader.peek.bind(valueReader);
    let keptBytes = 0;
    valueReader.peek = (bucketId, key, held) => {
      if (held !== undefined && Object.hasOwn(held, 'encoded')) keptBytes += held.encoded.length;
      return peek(bucketId, key, held);
    };
    const kinds = [CommandKind.Delete, CommandKind.Purge, CommandKind.Evict, CommandKind.Reclaim];
    const commands = keys.map((key, at) => ({ key, kind: kinds[at % 4] as CommandKind, revision: at + 1 }));
    const outcomes = await fixture.apply({ featureLevel, timeMs: 6000, commands });
    t.deepEqual(
      outcomes.map(({ found }) => found),
      keys.map((_, at) => at % 4 > 0),
    );
    t.like(tally, { bytes: 0, keys: 0 });
    t.true(reads.maxBytes <= 8 * mebibyte, `${reads.maxBytes} bytes in one read`);
    t.is(keptBytes, 0);
  });
}

test('one large entry leaves the same outcomes and bytes as its commands one by one', async (t) => {
  const kinds: readonly ((key: string, at: number) => CommandSpec[])[] = [
    (key) => [{ key }],
    (key) => [{ key, maxVersions: 3 }],
    (key) => [{ key, maxOldValueBytes: 600_000 }],
    (key) => [{ key, kind: CommandKind.Purge, maxVersions: 3 }],
    (key, at) => [{ key, value: 'new', ifRevision: at + 1 }],
    (key) => [{ key, value: 'new', ifValue: value }],
    (key) => [{ key, value: 'new', maxVersions: 3 }],
    (key) => [{ key, value: '1', kind: CommandKind.Increment }],
    (key) => [{ key, kind: CommandKind.Touch, expiresAtMs: 9000 }],
    (key) => [
      { key, value: 'refused', absent: true },
      { key, value: 'more', kind: CommandKind.Append, maxValueBytes: 600_000 },
    ],
  ];
  const commands = keys.flatMap((key, at) => kinds[at % kinds.length]?.(key, at) ?? []);
  const [whole, single] = [(await filled()).fixture, (await filled()).fixture];
  const expected: Outcome[] = [];
  for (const one of commands) expected.push(...(await single.apply({ commands: [one] })));
  assertSameBytes(t, await whole.apply({ commands }), expected);
  t.deepEqual(
    [whole, single].map(({ store }) => store.oldValueBudget.counters.entriesAppliedAlone),
    [1, 0],
  );
  await Promise.all([whole.sync(), single.sync()]);
  const dataOf = ({ engine }: StoreFixture) =>
    Buffer.concat(engine.dump().flatMap(([key, value]) => (key.toString('latin1', 0, 1) === 's' ? [] : [key, value])));
  t.true(dataOf(whole).equals(dataOf(single)));
});

test('entries that are committed together are applied separately and in order, at the pace of the engine', async (t) => {
  const { fixture, reads } = await filled();
  const entries = keys.map((key, at) => entryAt(2 + at, { commands: [{ key, kind: CommandKind.Touch }] }));
  const revisions: (number | undefined)[] = [];
  let maxPendingBytes = 0;
  for (const some of [entries, [entryAt(42, { commands: [{ key: 'last', value: 'x' }] })]]) {
    fixture.store.apply(testShard, some, (applied) => {
      revisions.push(...applied.map(({ outcomes }) => outcomes[0]?.revision));
      maxPendingBytes = Math.max(maxPendingBytes, fixture.store.pendingWriteBytes);
    });
  }
  await until('all entries are applied', () => revisions.length === 41);
  t.deepEqual(
    revisions,
    revisions.map((_, at) => 41 + at),
  );
  t.true(reads.maxBytes <= 8 * mebibyte, `${reads.maxBytes} bytes in one read`);
  t.true(maxPendingBytes <= 8 * mebibyte, `${maxPendingBytes} bytes waited for the engine`);
});

test('a leader prefetches only the small ones among many values', async (t) => {
  const { fixture, reads } = await filled();
  const commands = [...keys, 'absent'].map((key) => command({ key }));
  fixture.store.prefetch(testShard, { timeStampMs: 0, featureLevel: 0, sessions: [], commands });
  await until('the small key is known', () => fixture.store.valueReader.isCached(bucket, Buffer.from('absent')));
  t.true(reads.bytes < 10_000, `${reads.bytes} bytes were read`);
});

test('a leader divides commands among entries by the old values that they keep', async (t) => {
  const { fixture } = await filled();
  const { oldValueBudget } = fixture.store;
  const ownSizes = (fields: Partial<CommandSpec>) =>
    oldValueBudget
      .splitIntoEntries(
        testShard,
        keys.map((key) => command({ key, ...fields })),
      )
      .map(({ length }) => length);
  t.deepEqual(ownSizes({ kind: CommandKind.Reclaim }), [40]);
  t.deepEqual(ownSizes({ kind: CommandKind.Reclaim, maxVersions: 2 }), [32, 8]);
  const sizes = (kind: OperationKind): number[] => {
    const builder = new CommandBuilder(mebibyte);
    builder.oldValueBytesOf = (one) => oldValueBudget.estimateBytes(testShard, one);
    for (const key of keys) {
      const operation = putOperation({ kind, bucketId: bucket, key: Buffer.from(key) });
      builder.add(
        { operation, replyTo: 'me', receivedAt: 0, steps: undefined },
        { clientId: '12345678', ackedBelow: 0 },
        0,
        0,
      );
    }
    return builder.takeEntries().map(({ operations }) => operations.length);
  };
  t.deepEqual([OperationKind.Put, OperationKind.Delete, OperationKind.Touch].map(sizes), [[40], [40], [32, 8]]);
  await fixture.apply({ commands: keys.map((key) => ({ key, value: '1' })) });
  t.deepEqual(sizes(OperationKind.Increment), [40], 'memory knows that they are small');
});

test('a closing store reads no further portion, and applies nothing of the entry', async (t) => {
  const { fixture, reads } = await filled();
  fixture.store.apply(testShard, [entryAt(2, { commands: keys.map((key) => ({ key })) })], () => t.fail('applied'));
  while (reads.bytes < mebibyte) await setImmediate();
  await fixture.store.close();
  await until('the shard has given up', () => fixture.store.isApplyHalted(testShard));
  t.is(fixture.store.damagedShards.damageCount, 0);
  t.is(await fixture.restart(), 1);
});

const getdel = (key: string): CommandSpec => ({ key, maxOldValueBytes: 600_000, sequence: 1 });
const named = { bucketId: bucket, value: emptyBytes, ttlMs: 0, maxValueBytes: 0, maxVersions: 0 };
const getAndDelete = (key: string): CommandSpec => {
  const kinds = [OperationKind.Get, OperationKind.Delete];
  const thenDo = kinds.map((kind, place) => ({ ...named, kind, place, key: Buffer.from(key) }));
  const step = encodeTransactionStep({ kind: StepKind.Transact, thenDo });
  return { ...getdel(key), kind: CommandKind.Transaction, value: step.toString('latin1') };
};

for (const [name, take] of Object.entries({ getdel, getAndDelete })) {
  test(`repeats of ${name} read the remembered values within the budget`, async (t) => {
    const { fixture } = await filled();
    const request = (key: string) => ({ featureLevel: newestFeatureLevel, client: '12345678', commands: [take(key)] });
    const first: Outcome[] = [];
    for (const key of keys) first.push(...(await fixture.apply(request(key))));
    t.true(first.every(({ oldValue }) => (oldValue?.length ?? 0) >= value.length));
    await fixture.sync();
    const reads = countReads(fixture);
    const again: Outcome[] = [];
    const entries = keys.map((key, at) => entryAt(42 + at, request(key)));
    fixture.store.apply(testShard, entries, (applied) => again.push(...applied.flatMap(({ outcomes }) => outcomes)));
    await until('all repeats are applied', () => again.length === keys.length);
    t.true(isDeepStrictEqual(again, first));
    t.true(reads.maxBytes <= 8 * mebibyte, `${reads.maxBytes} bytes in one read`);
    const divided = fixture.store.oldValueBudget.splitIntoEntries(testShard, keys.map(take).map(command));
    t.deepEqual(
      divided.map(({ length }) => length),
      [10, 10, 10, 10],
    );
  });
}
