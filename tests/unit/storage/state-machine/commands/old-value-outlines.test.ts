/**
 * Goal: a replica that has exhausted its budget of old values applies an entry like one that has not, and releases the
 * budget and its turn.
 * Method: two stores hold the same values only in their engines. The budget of one is reserved, so that it keeps
 * outlines instead of whole values.
 */
import test from '#ava';
import { emptyBytes, newestFeatureLevel as featureLevel } from '../../../../../src/base/index.js';
import {
  Branch,
  CommandKind,
  ComparedPart,
  ComparisonOperator,
  encodeTransactionStep,
  encodeUniqueRule,
  OperationKind,
  StepKind,
  type TransactionStep,
} from '../../../../../src/protocol/wire/index.js';
import { maxReadBytes } from '../../../../../src/storage/state-machine/commands/prefetch.js';
import { pausedEngine } from '../../../../support/storage/paused-engine.js';
import {
  bucket,
  type CommandSpec,
  entryAt,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const value = JSON.stringify({ email: 'a@x', rest: 'x'.repeat(70_000) });
const name = { bucketId: bucket, key: Buffer.from('k') };
const attempt = Buffer.from('attempt1');

const step = (fields: Partial<TransactionStep>): CommandSpec => ({
  kind: CommandKind.Transaction,
  key: 'k',
  maxOldValueBytes: 100_000,
  value: encodeTransactionStep({ kind: StepKind.Transact, ...fields }).toString('latin1'),
});
const does = (kind: OperationKind, maxVersions = 0) => [
  { ...name, kind, value: emptyBytes, place: 0, ttlMs: 0, maxValueBytes: 0, maxVersions },
];
const compares = (part: ComparedPart) => [
  { ...name, part, operator: ComparisonOperator.Equal, revision: 1, value: Buffer.from(value) },
];
const uniqueRule: CommandSpec = {
  kind: CommandKind.UniqueFields,
  key: '',
  value: encodeUniqueRule({ epoch: 1, indexes: [{ id: 1, on: '$.email' }] }).toString(),
};
const keepsEmail: CommandSpec = { key: 'k', value: '{"email":"a@x"}' };
const prepare = (fields: Partial<TransactionStep>) => step({ kind: StepKind.Prepare, attempt, home: name, ...fields });
const finish = (branch: Branch) => step({ kind: StepKind.Finish, attempt, keys: [name], branch });

async function cold(earlier: readonly CommandSpec[] = []): Promise<StoreFixture> {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel, commands: [{ key: 'k', value }, ...earlier] });
  await fixture.sync();
  await fixture.restart();
  return fixture;
}

const cases: Record<string, readonly [earlier: readonly CommandSpec[], commands: readonly CommandSpec[]]> = {
  'a put in a bucket with a unique index': [[uniqueRule], [keepsEmail]],
  'a put in the entry that makes an index unique': [[], [uniqueRule, keepsEmail]],
  'a comparison of the value': [[], [step({ comparisons: compares(ComparedPart.Value) })]],
  'a delete after a comparison of the revision': [
    [],
    [step({ comparisons: compares(ComparedPart.Revision), thenDo: does(OperationKind.Delete) })],
  ],
  'a get in a transaction': [[], [step({ thenDo: does(OperationKind.Get) })]],
  'a delete with history in a transaction': [[], [step({ thenDo: does(OperationKind.Delete, 3) })]],
  'a prepared put with history': [[prepare({ thenDo: does(OperationKind.Put, 3) })], [finish(Branch.Then)]],
  'a prepared delete with history': [[prepare({ elseDo: does(OperationKind.Delete, 3) })], [finish(Branch.Else)]],
  'a delete with history, prepared in the same entry': [
    [],
    [prepare({ thenDo: does(OperationKind.Delete, 3) }), finish(Branch.Then)],
  ],
};

for (const [title, [earlier, commands]] of Object.entries(cases)) {
  test(`${title} has the same result when it is applied alone`, async (t) => {
    const results = [];
    for (const isAlone of [false, true]) {
      const fixture = await cold(earlier);
      const { oldValueBudget } = fixture.store;
      if (isAlone) oldValueBudget.reserve(2 * maxReadBytes);
      const outcomes = await fixture.apply({ featureLevel, commands });
      t.is(oldValueBudget.counters.entriesAppliedAlone, Number(isAlone));
      if (!isAlone) t.is(oldValueBudget.estimateReservation(maxReadBytes, 0), maxReadBytes, 'the budget is free again');
      await fixture.sync();
      results.push(JSON.stringify([outcomes, fixture.dump()]));
    }
    t.true(results[0] === results[1]);
  });
}

test('a value that cannot be read stops its shard, and ends the turn', async (t) => {
  const { store, engine } = await cold();
  store.oldValueBudget.reserve(2 * maxReadBytes);
  engine.getMany = (_, callback) => void setImmediate(() => callback(new Error('Corruption: bad block'), []));
  store.apply(testShard, [entryAt(2, { featureLevel, commands: [{ key: 'k' }] })], () => t.fail('applied'));
  await until('the shard has given up', () => store.isApplyHalted(testShard));
  t.is(store.oldValueBudget.counters.entriesAppliedAlone, 1);
  let hasTurn = false;
  store.oldValueBudget.enqueueOversized(() => {
    hasTurn = true;
  });
  t.true(hasTurn);
});

test('the next turn waits for the engine, and the removal of a shard for its turn', async (t) => {
  const { engine, writes } = pausedEngine();
  const fixture = await StoreFixture.start({}, engine);
  const { store } = fixture;
  await fixture.apply({ featureLevel, commands: ['a', 'b'].map((key) => ({ key, value: 'x'.repeat(600_000) })) });
  store.oldValueBudget.reserve(2 * maxReadBytes);
  await fixture.apply({ featureLevel, commands: [{ key: 'a', kind: CommandKind.Touch }] });
  const order: string[] = [];
  void fixture.apply({ featureLevel, commands: [{ key: 'b' }] }).then(() => order.push('applied'));
  void store.removeShard(testShard).then(() => order.push('removed'));
  // Each lookup in the in-memory engine takes one pass of the event loop.
  for (let pass = 0; pass < 20; pass++) await new Promise(setImmediate);
  t.deepEqual(order, []);
  await until('the shard is removed', () => {
    for (const write of writes.splice(0)) write.finish();
    return order.length === 2;
  });
  t.deepEqual(order, ['applied', 'removed']);
});
