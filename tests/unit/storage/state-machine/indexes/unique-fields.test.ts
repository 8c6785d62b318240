/**
 * Goal: from the entry that declares a field unique, a shard refuses writes that add a value of that field without a
 * uniqueness check, also after a restart.
 */
import test from '#ava';
import {
  CommandKind,
  codeNumber,
  decodeTransactionResponse,
  encodeTransactionStep,
  encodeUniqueRule,
  OperationKind,
  StepKind,
} from '../../../../../src/protocol/wire/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import { bucket, StoreFixture } from '../../../../support/storage/store-fixture.js';

const notUnique = codeNumber('NOT_UNIQUE');
const email = (address: string, more = '') => `{"email":"${address}"${more}}`;
const rule = (epoch: number, ...paths: readonly string[]) => ({
  kind: CommandKind.UniqueFields,
  key: '',
  value: encodeUniqueRule({ epoch, indexes: paths.map((on, id) => ({ id, on })) }).toString(),
});

async function start() {
  const fixture = await StoreFixture.start();
  const codes = async (...commands: Parameters<StoreFixture['apply']>[0]['commands']): Promise<readonly number[]> =>
    (await fixture.apply({ featureLevel: formatFor('checkedIndexes') - 1, commands })).map(({ code }) => code);
  return { fixture, codes };
}

test('a key may keep its unique value, and an unchecked new one is refused', async (t) => {
  const { fixture, codes } = await start();
  t.deepEqual(await codes({ key: 'anna', value: email('a@x') }, rule(5, '$.email')), [0, 0]);
  const asked = [
    { key: 'anna', value: email('a@x', ',"age":31') },
    { key: 'anna', value: email('b@x') },
    { key: 'bob', value: email('a@x') },
    { key: 'bob', value: '{"email":null}' },
    { key: 'bob', value: 'no JSON' },
    { kind: CommandKind.Append, key: 'bob', value: '!', maxValueBytes: 100 },
    { key: 'half', value: '{"email":' },
    { kind: CommandKind.Append, key: 'half', value: '"a@x"}', maxValueBytes: 100 },
    { kind: CommandKind.Delete, key: 'anna' },
    { key: 'anna', value: email('a@x') },
  ];
  const expected = [0, notUnique, notUnique, 0, 0, 0, 0, notUnique, 0, notUnique];
  t.deepEqual(await codes(...asked), expected);
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(await codes({ key: 'bob', value: email('a@x') }), [notUnique]);
});

test("a write sees its key's old value even if the same batch first declares the field unique", async (t) => {
  const { fixture, codes } = await start();
  await codes({ key: 'anna', value: email('a@x') });
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(await codes(rule(5, '$.email'), { key: 'anna', value: email('a@x', ',"age":31') }), [0, 0]);
});

test('the rule of the newest map applies, even if an older one arrives later', async (t) => {
  const { codes } = await start();
  await codes(rule(7), rule(5, '$.email'));
  t.deepEqual(await codes({ key: 'bob', value: email('a@x') }), [0]);
  await codes(rule(8, '$.email'));
  t.deepEqual(await codes({ key: 'bob', value: email('b@x') }), [notUnique]);
  await codes({ drop: true, key: '' });
  t.deepEqual(await codes({ key: 'bob', value: email('b@x') }), [codeNumber('NOT_FOUND')]);
});

test('a transaction states for each write whether uniqueness was checked', async (t) => {
  const { fixture, codes } = await start();
  await codes(rule(5, '$.email'));
  const put = (isUnique: boolean) => ({
    kind: OperationKind.Put,
    bucketId: bucket,
    key: Buffer.from('anna'),
    value: Buffer.from(email('a@x')),
    ttlMs: 0,
    place: 0,
    maxValueBytes: 0,
    maxVersions: 0,
    isUnique,
  });
  for (const isUnique of [false, true]) {
    const value = encodeTransactionStep({ kind: StepKind.Transact, thenDo: [put(isUnique)] }).toString('latin1');
    const command = { kind: CommandKind.Transaction, key: 'anna', value, sequence: 1, maxOldValueBytes: 1000 };
    await fixture.apply({
      featureLevel: formatFor('checkedIndexes') - 1,
      client: `asker--${Number(isUnique)}`,
      ackedBelow: 0,
      commands: [command],
    });
    t.is(await fixture.readText('anna'), isUnique ? email('a@x') : undefined);
  }
});

test('from level 15 on a key gets no new element in a list that is longer than the index holds', async (t) => {
  const { fixture, codes } = await start();
  const list = (count: number, more = '') => `{"email":[${Array.from({ length: count }, (_, at) => at)}]${more}}`;
  await codes({ key: 'anna', value: list(300) }, rule(5, '$.email'));
  t.deepEqual(await codes({ key: 'anna', value: list(301) }), [0], 'entries of older levels are applied as they were');
  const featureLevel = formatFor('checkedIndexes');
  const values = [list(302), list(301, ',"age":31'), list(256), list(257)];
  const outcomes = await fixture.apply({ featureLevel, commands: values.map((value) => ({ key: 'anna', value })) });
  t.deepEqual(
    outcomes.map(({ code }) => code),
    [notUnique, 0, 0, notUnique],
  );
  // As a client of release 0.2 sends it, which has checked the first 256.
  const put = {
    kind: OperationKind.Put,
    bucketId: bucket,
    key: Buffer.from('anna'),
    value: Buffer.from(list(257)),
    ttlMs: 0,
    place: 0,
    maxValueBytes: 0,
    maxVersions: 0,
    isUnique: true,
  };
  const value = encodeTransactionStep({ kind: StepKind.Transact, thenDo: [put] }).toString('latin1');
  const command = { kind: CommandKind.Transaction, key: 'anna', value, sequence: 1, maxOldValueBytes: 1000 };
  const [outcome] = await fixture.apply({ featureLevel, client: 'asker--1', ackedBelow: 0, commands: [command] });
  t.like(decodeTransactionResponse(outcome?.oldValue as Buffer).outcomes, [{ code: notUnique }]);
  t.is(await fixture.readText('anna'), list(256));
});
