/**
 * Goal: a version in an ordered bucket keeps the TTL of its purge and the condition of its create, from the feature level
 * that has them. Recent versions are read without the engine.
 */
import test from '#ava';
import { bucketId, orderedPrefix } from '../../../../../src/base/index.js';
import { CommandKind, Mark, traitsOf } from '../../../../../src/protocol/wire/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import { type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const newest = formatFor('versionTraits');
const prefix = orderedPrefix(1);
const on = (key: string) => ({ bucketId: 2, key: `${prefix.toString('latin1')}${key}`, maxVersions: 3 });
const purge = (key: string, expiresAtMs: number): CommandSpec => ({
  ...on(key),
  kind: CommandKind.Delete,
  value: String.fromCharCode(Mark.Transient),
  expiresAtMs,
});
const everything = {
  bucketId: bucketId(2),
  prefix,
  isExact: false,
  after: 0,
  retainedUpTo: Number.MAX_SAFE_INTEGER,
  isNewestOnly: false,
  withoutValues: false,
  maxCount: 100,
  maxBytes: 100_000,
};

const versionsIn = async ({ store }: StoreFixture, read = {}) =>
  (await store.versionReader.readVersions(testShard, { ...everything, ...read })).versions;

const writes: readonly CommandSpec[] = [
  { ...on('a'), value: 'created', ifRevision: 0 },
  { ...on('a'), value: 'updated', ifRevision: 1 },
  purge('b', 3000),
  { ...on('b'), value: 'over a marker', absent: true },
  { ...on('b'), value: 'put' },
];

test('versions keep their traits behind newer ones, and across a restart', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel: newest, timeMs: 1000, commands: writes });
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(
    (await versionsIn(fixture)).map((version) => [version.value.toString(), traitsOf(version)]),
    [
      ['created', { isCreate: true }],
      ['updated', undefined],
      ['', { ownTtlMs: 2000 }],
      ['over a marker', undefined],
      ['put', undefined],
    ],
  );
});

test('below their feature level no trait is stored', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel: newest - 1, timeMs: 1000, commands: writes });
  t.deepEqual((await versionsIn(fixture)).map(traitsOf), Array(5).fill(undefined));
});

test("a marker stays for its own TTL, unless the bucket's is shorter", async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel: newest, timeMs: 1000, commands: [purge('2s', 3000), purge('9s', 10_000)] });
  const keysAt = async (timeMs: number): Promise<string> => {
    const reclaim = { kind: CommandKind.Reclaim, expiresAtMs: 1000, versionsTtlMs: 5000 };
    const commands = ['2s', '9s'].map((key) => ({ ...on(key), ...reclaim }));
    await fixture.apply({ featureLevel: newest, timeMs, commands });
    return (await versionsIn(fixture)).map(({ key }) => key).join();
  };
  t.deepEqual(
    [await keysAt(2999), await keysAt(3000), await keysAt(5999), await keysAt(6000)],
    ['2s,9s', '9s', '9s', ''],
  );
});

test('the retained versions among the recent ones are read without the engine', async (t) => {
  const fixture = await StoreFixture.start();
  await versionsIn(fixture);
  const commands = [...'aabaa'].map((key) => ({ ...on(key), value: 'v' }));
  await fixture.apply({ featureLevel: newest, commands });
  const refuse = (): never => {
    throw new Error('the engine was read');
  };
  Object.assign(fixture.engine, { iterate: refuse, getMany: refuse });
  const revisionsOf = async (read = {}) => (await versionsIn(fixture, read)).map(({ revision }) => revision);
  t.deepEqual(await revisionsOf(), [2, 3, 4, 5]);
  t.deepEqual(await revisionsOf({ maxCount: 1 }), [2]);
  t.deepEqual(await revisionsOf({ isNewestOnly: true }), [3, 5]);
  t.deepEqual(await revisionsOf({ after: 2, prefix: Buffer.concat([prefix, Buffer.from('a')]) }), [4, 5]);
});
