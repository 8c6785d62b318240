/** Goal: a key page has the effect of its records as single commands, or none. Method: stores over the in-memory engine. */
import test, { type ExecutionContext } from '#ava';
import { newestFeatureLevel } from '../../../../../src/base/index.js';
import { ringHash } from '../../../../../src/protocol/ring/index.js';
import {
  CommandKind,
  codeNumber,
  encodeKeyPage,
  encodeRestoredKey,
  encodeTransactionStep,
  encodeUniqueRule,
  KeyChange,
  OperationKind,
  StepKind,
} from '../../../../../src/protocol/wire/index.js';
import { indexOn } from '../../../../support/storage/index-fixture.js';
import {
  bucket,
  type CommandSpec,
  StoreFixture,
  testShard,
  wholeRing,
} from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const featureLevel = newestFeatureLevel;
const records = ['a', 'b', 'c'].map((key, at) => ({
  key: Buffer.from(key),
  value: Buffer.from('v'.repeat(300 * at)),
  revision: 30 - at,
  expiresAtMs: 5000 * at,
}));
const pageOf = (kind: CommandKind): CommandSpec => ({
  kind,
  key: 'a',
  value: encodeKeyPage(records, kind === CommandKind.RestorePage).toString('latin1'),
});

async function after(t: ExecutionContext, commands: readonly CommandSpec[]): Promise<StoreFixture> {
  const fixture = await StoreFixture.start();
  t.teardown(() => fixture.store.close());
  await fixture.apply({ featureLevel, commands });
  await fixture.sync();
  return fixture;
}

test('a page leaves the same state as single commands', async (t) => {
  const puts = records.map(({ key, value }) => ({ key: `${key}`, value: `${value}`, expiresAtMs: 9000 }));
  const restores = records.map(({ key, value, revision, expiresAtMs }) => {
    const restored = encodeRestoredKey({
      versions: [{ revision, value, writtenAtMs: 0, kind: KeyChange.Put }],
      expiresAtMs,
    });
    return { key: `${key}`, kind: CommandKind.Restore, value: restored.toString('latin1'), revision: 1000 };
  });
  for (const [page, singles] of [
    [{ ...pageOf(CommandKind.PutPage), expiresAtMs: 9000 }, puts],
    [{ ...pageOf(CommandKind.RestorePage), revision: 1000 }, restores],
  ] as const) {
    const [paged, single] = [await after(t, [page]), await after(t, singles)];
    t.deepEqual(paged.dump(), single.dump());
    t.is(paged.expiryHints, single.expiryHints);
  }
});

test('a repeated page changes nothing', async (t) => {
  const fixture = await after(t, []);
  const entry = { featureLevel, client: 'client-1', commands: [{ ...pageOf(CommandKind.PutPage), sequence: 1 }] };
  t.like(await fixture.apply(entry), [{ code: 0, revision: 3 }]);
  await fixture.apply({ featureLevel, commands: [{ key: 'b', value: 'later' }] });
  t.like(await fixture.apply(entry), [{ code: 0, revision: 3 }]);
  t.is(await fixture.readText('b'), 'later');
});

test('a page with a key of another shard writes no key', async (t) => {
  const fixture = await after(t, []);
  const end = Math.max(...records.map(({ key }) => ringHash(key)));
  fixture.store.setArcResolver(() => ({ ...wholeRing, end }));
  const outcomes = await fixture.apply({ featureLevel, commands: [pageOf(CommandKind.PutPage)] });
  t.like(outcomes, [{ code: codeNumber('CONFLICT') }]);
  t.deepEqual((await fixture.scan()).pairs, []);
});

test('a page that meets a locked key or a unique index writes no key', async (t) => {
  const name = { bucketId: bucket, key: Buffer.from('c') };
  const put = {
    ...name,
    kind: OperationKind.Put,
    value: name.key,
    place: 0,
    ttlMs: 0,
    maxValueBytes: 0,
    maxVersions: 0,
  };
  const prepare = encodeTransactionStep({
    kind: StepKind.Prepare,
    attempt: Buffer.from('attempt1'),
    home: name,
    thenDo: [put],
  });
  const rule = encodeUniqueRule({ epoch: 1, indexes: [{ id: 1, on: '$.email' }] });
  for (const blocker of [
    { kind: CommandKind.Transaction, key: 'c', maxOldValueBytes: 1000, value: prepare.toString('latin1') },
    { kind: CommandKind.UniqueFields, key: '', value: rule.toString() },
  ]) {
    const fixture = await after(t, [blocker]);
    const outcomes = await fixture.apply({ featureLevel, commands: [pageOf(CommandKind.PutPage)] });
    t.like(outcomes, [{ code: codeNumber('CONFLICT') }]);
    t.is(await fixture.readText('a'), undefined);
  }
});

test('a page updates an index that was created after its proposal, from old values that are not in memory', async (t) => {
  const index = indexOn(1, '$.n');
  const changed = records.map(({ key }) => ({ key, value: Buffer.from('{"n":2}') }));
  const page = { kind: CommandKind.PutPage, key: 'a', value: encodeKeyPage(changed, false).toString('latin1') };
  const dumps: (readonly string[])[] = [];
  for (const commands of [[page], changed.map(({ key, value }) => ({ key: `${key}`, value: `${value}` }))]) {
    const fixture = await after(
      t,
      records.map(({ key }) => ({ key: `${key}`, value: '{"n":1}' })),
    );
    await fixture.restart();
    fixture.store.indexes.setDesired([index], 1);
    await until('the index is built', () => fixture.store.indexes.builtFractionOf(testShard, index) === 1);
    await fixture.apply({ featureLevel, commands });
    await fixture.sync();
    dumps.push(fixture.dump());
  }
  t.deepEqual(dumps[0], dumps[1]);
});

test('a bulk scan returns the same pairs as any other, and caches none', async (t) => {
  const fixture = await after(t, [pageOf(CommandKind.PutPage)]);
  await fixture.restart();
  const cached = () => records.filter(({ key }) => fixture.store.valueReader.isCached(bucket, key)).length;
  const page = await fixture.scan({ isBulk: true });
  t.is(cached(), 0);
  t.deepEqual(await fixture.scan(), page);
  t.is(cached(), records.length);
});
