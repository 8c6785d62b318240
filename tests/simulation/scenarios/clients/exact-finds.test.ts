/**
 * Goal: for any values and any query, `find` agrees with filtering a scan, also for long lists, large integers and long
 * strings.
 * Method: random values and queries on a simulated node with four shards, through both clients. Most values are close to
 * others, so that they share an entry.
 */
import { inspect } from 'node:util';
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { pause } from '../../../../src/base/index.js';
import { findDuplicateValues } from '../../../../src/router/admin-tasks/duplicate-values.js';
import { fc } from '../../../support/fast-check.js';
import { clusterScenario } from '../cluster-scenario.js';
import {
  bucketName,
  createUniqueIndex,
  type TransactionFixture,
  testBothTransports,
  transactionFixtureOf,
} from '../transactions/transaction-fixture.js';

type Scalar = null | boolean | number | bigint | string;

const operators = { eq: [0], gt: [1], gte: [0, 1], lt: [-1], lte: [-1, 0] };
type Conditions = { readonly [Name in keyof typeof operators]?: Scalar };

const types = ['object', 'boolean', 'number', 'string'];
const typeOf = (value: Scalar): number => types.indexOf(typeof value === 'bigint' ? 'number' : typeof value);

function compare(a: Scalar, b: Scalar): number {
  if (typeOf(a) !== typeOf(b)) return typeOf(a) - typeOf(b);
  if (typeof a === 'string') return Buffer.compare(Buffer.from(a), Buffer.from(b as string));
  return Number((a as number) > (b as number)) - Number((a as number) < (b as number));
}

const matches = (value: Scalar, conditions: Conditions): boolean =>
  Object.entries(conditions).every(
    ([name, operand]) =>
      typeOf(value) === typeOf(operand) && operators[name as keyof Conditions].includes(compare(value, operand)),
  );

const largeInteger = fc
  .tuple(fc.constantFrom(2n ** 53n, -(2n ** 53n), 10n ** 19n), fc.bigInt({ min: -2n, max: 2n }))
  .map(([base, offset]) => base + offset);
const longText = fc.constantFrom('', 'a', 'b', 'c', '\0', 'ab').map((end) => 'x'.repeat(512) + end);
const operand = fc.oneof(
  { arbitrary: largeInteger, weight: 4 },
  { arbitrary: fc.constantFrom<Scalar>(null, true, 0, 1.5, 280, 1e19, 'x', 'x'.repeat(512)), weight: 2 },
);
const scalar = fc.oneof(operand, operand, longText);
const longList = Array.from({ length: 300 }, (_, at) => at);
const field = fc.oneof(
  { arbitrary: scalar, weight: 12 },
  { arbitrary: fc.array(scalar, { maxLength: 4 }), weight: 8 },
  { arbitrary: scalar.map((last) => [...longList, last]), weight: 1 },
);
const query = fc.record({
  conditions: fc.oneof(
    fc.constant<Conditions>({}),
    scalar.map((eq) => ({ eq })),
    fc.dictionary(fc.constantFrom('gt', 'gte', 'lt', 'lte'), operand, { minKeys: 1, maxKeys: 2 }),
  ),
  reverse: fc.boolean(),
  limit: fc.integer({ min: 1, max: 6 }),
});

testBothTransports('find agrees with filtering a scan', async (t, { s, bucket, keys, clock }) => {
  await s.client.raw.admin.manage({ op: 'createIndex', name: bucketName, index: 'v', on: '$.v' }, 20_000);
  await pause(clock, 2000);
  const fields = fc.array(field, { minLength: 12, maxLength: 12 });
  const property = fc.asyncProperty(
    fields,
    fc.array(query, { minLength: 6, maxLength: 6 }),
    async (values, queries) => {
      await bucket.putMany(values.map((v, at) => [`k${at.toString(16)}`, { v }]));
      const entries = await Array.fromAsync(bucket.scan());
      for (const { conditions, reverse, limit } of queries) {
        const places = entries
          .flatMap(({ key, value }) => [(value as { v: Scalar | Scalar[] }).v].flat().map((v) => ({ key, v })))
          .filter(({ v }) => matches(v, conditions))
          .sort((a, b) => compare(a.v, b.v) || compare(a.key, b.key));
        const expected = [...new Set((reverse ? places.reverse() : places).map(({ key }) => key))];
        const where = { v: conditions };
        const found: string[] = [];
        for (let pages: (string | undefined)[] = [undefined]; pages.length > 0;) {
          const [after] = pages;
          pages = [];
          const onMore = (token: string) => void pages.push(token);
          const options = { reverse, limit, keysOnly: limit % 2 === 0, onMore, ...(after !== undefined && { after }) };
          for await (const { key } of keys.find(bucketName, where, options)) found.push(key.toString());
        }
        const key = `k${limit}`;
        const actual = [found, await bucket.findCount(where), (await bucket.findRank(where, key, { reverse })) ?? -1];
        t.deepEqual(
          actual,
          [expected, expected.length, expected.indexOf(key)],
          inspect({ conditions, reverse, limit, values }, { maxArrayLength: 12, maxStringLength: 8 }),
        );
      }
    },
  );
  await fc.assert(property, { numRuns: 24, sampleRuns: 6, endOnFailure: true });
});

testBothTransports('a unique index tells large integers apart that round to one number', async (t, fixture) => {
  const { s, bucket } = fixture;
  const idOf = (offset: number) => ({ email: 1234567890123456789n + BigInt(offset) });
  const taken = { code: 'NOT_UNIQUE' };
  await bucket.putMany([0, 1].map((offset) => [`old${offset}`, idOf(offset)]));
  await createUniqueIndex(fixture);
  await bucket.put('a', idOf(2));
  await bucket.transaction().put('b', idOf(3)).put('c', idOf(4)).run();
  await bucket.put('a', idOf(5));
  await t.throwsAsync(bucket.put('d', idOf(0)), taken);
  await t.throwsAsync(bucket.put('a', idOf(3)), taken);
  await t.throwsAsync(bucket.transaction().put('d', idOf(6)).put('e', idOf(6)).run(), taken);
  const outcomes = await Promise.allSettled(['a', 'b', 'd'].map((key) => bucket.put(key, idOf(7))));
  t.is(outcomes.filter(({ status }) => status === 'fulfilled').length, 1);

  await s.client.raw.admin.manage({ op: 'createIndex', name: bucketName, index: 'v', on: '$.v' }, 20_000);
  await bucket.putMany([0, 1, 0, 2].map((offset, at) => [`v${at}`, { v: idOf(offset).email }]));
  const duplicates = await findDuplicateValues(s.client.raw, { name: bucketName, index: 'v' });
  t.deepEqual(duplicates, { count: 1, named: [['v0', 'v2']] });
});

async function checkLongList(t: ExecutionContext, { s, bucket, clock }: TransactionFixture): Promise<void> {
  const value = { v: Array.from({ length: 10_001 }, (_, at) => at) };
  const { revision } = await bucket.put('k', value, { requestId: 'before' });
  await bucket.put('k', { v: 0 });
  await s.client.raw.admin.manage({ op: 'createIndex', name: bucketName, index: 'v', on: '$.v' }, 20_000);
  await pause(clock, 2000);
  const refused = { code: 'TOO_LARGE', message: /more than 10000 different elements/ };
  await t.throwsAsync(bucket.put('k', value), refused);
  await t.throwsAsync(bucket.put('k', value, { requestId: 'after' }), refused);
  await t.throwsAsync(bucket.transaction().put('k', value).run(), refused);
  t.like(await bucket.put('k', value, { requestId: 'before' }), { revision });
  await bucket.put('k', { v: [9], other: value.v });
  t.is(await bucket.findCount({ v: 9 }), 1);
}

test(
  'a list that is too long for an index is refused',
  clusterScenario({ founders: 1, replication: 1, limits: { maxValueBytes: 50_000 }, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.wait(checkLongList(t, transactionFixtureOf(s, s.client.raw)));
  }),
);
