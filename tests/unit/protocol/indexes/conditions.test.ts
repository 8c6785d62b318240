/** Goal: index conditions, from the command line and from programs, map to the right intervals of the index order. */

import test from '#ava';
import {
  entriesOf,
  type IndexConditions,
  parseCondition,
  parseIndexSource,
  parseWhere,
  rangeForConditions,
} from '../../../../src/protocol/indexes/index.js';
import { fc } from '../../../support/fast-check.js';

type Scalar = null | boolean | number | string;
const wholeValue = [parseIndexSource('$')];
const entryOf = (value: Scalar) =>
  entriesOf(wholeValue, Buffer.from('k'), Buffer.from(JSON.stringify(value)))[0]?.[0] as Buffer;

const ranks = ['null', 'false', 'true', 'number', 'string'];
const rankOf = (value: Scalar) =>
  ranks.indexOf(typeof value === 'number' || typeof value === 'string' ? typeof value : String(value));
const compared = (one: Scalar, other: Scalar) => {
  if (rankOf(one) !== rankOf(other)) return Math.sign(rankOf(one) - rankOf(other));
  if (typeof one === 'number') return Math.sign(one - (other as number));
  return Buffer.compare(Buffer.from(String(one)), Buffer.from(String(other)));
};

const anyText = fc.oneof(
  fc.string(),
  fc.string({ unit: 'binary', maxLength: 4 }),
  fc.constantFrom('', '\u0000', '\u0000\u0001', 'a\u0000'),
);
const anyScalar = fc.oneof(
  fc.constantFrom(null, true, false, 0, -0, 5e-324, -5e-324, Number.MAX_VALUE),
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  anyText,
);

test('entries sort like their values, and none is a prefix of another', async (t) => {
  await fc.assert(
    fc.property(anyScalar, anyScalar, (one, other) => {
      const [first, second] = [entryOf(one), entryOf(other)];
      t.true(Buffer.compare(first, second) === compared(one, other));
      if (compared(one, other) !== 0) t.false(first.equals(second.subarray(0, first.length)));
    }),
  );
  t.pass();
});

test('an interval has the entries that meet its conditions, and no others', async (t) => {
  const meets: Readonly<Record<string, (value: Scalar, operand: Scalar) => boolean>> = {
    eq: (value, operand) => compared(value, operand) === 0,
    gt: (value, operand) => compared(value, operand) > 0,
    gte: (value, operand) => compared(value, operand) >= 0,
    lt: (value, operand) => compared(value, operand) < 0,
    lte: (value, operand) => compared(value, operand) <= 0,
  };
  const isAlike = (one: Scalar, other: Scalar) => typeof one === typeof other && (one === null) === (other === null);
  await fc.assert(
    fc.property(fc.constantFrom(...Object.keys(meets)), anyScalar, anyScalar, (name, operand, value) => {
      const places = rangeForConditions({ [name]: operand } as IndexConditions);
      const entry = entryOf(value);
      const isWithin =
        places !== undefined && Buffer.compare(entry, places.gte) >= 0 && Buffer.compare(entry, places.lt) < 0;
      const isMet = isAlike(value, operand) && meets[name]?.(value, operand) === true;
      t.is(isWithin, isMet, `${JSON.stringify(value)} ${name} ${JSON.stringify(operand)}`);
    }),
  );
  t.pass();
});

test('long strings equal only themselves, and sort by their first 512 bytes', (t) => {
  const [one, other] = ['a', 'b'].map((end) => 'x'.repeat(600) + end) as [string, string];
  t.false(entryOf(one).equals(entryOf(other)));
  t.deepEqual(rangeForConditions({ eq: one })?.gte, entryOf(one));
  t.is(Buffer.compare(entryOf('x'.repeat(512)), entryOf(one)), -1);
  t.is(Buffer.compare(entryOf(other), entryOf(`${'x'.repeat(511)}y`)), -1);
  for (const conditions of [{ gte: one }, { prefix: one }])
    t.throws(() => rangeForConditions(conditions), { message: /512 bytes/ });
});

test('conditions are parsed from text', (t) => {
  const written: Readonly<Record<string, IndexConditions>> = {
    'f=anna@example.org': { eq: 'anna@example.org' },
    'f=12': { eq: 12 },
    'f="12"': { eq: '12' },
    'f=null': { eq: null },
    'f>=18': { gte: 18 },
    'f<b': { lt: 'b' },
    'f=18..30': { gte: 18, lte: 30 },
    'f=..30': { lte: 30 },
    'f=an*': { prefix: 'an' },
    'f="an*"': { eq: 'an*' },
    'f=': { eq: '' },
    f: {},
  };
  for (const [text, conditions] of Object.entries(written))
    t.deepEqual(parseCondition(text), { index: 'f', conditions }, text);
  t.throws(() => parseCondition('=5'), { message: /invalid condition/ });
});

test('conditions from programs are validated field by field', (t) => {
  t.deepEqual(parseWhere({ email: 'a' }), { index: 'email', conditions: { eq: 'a' } });
  t.deepEqual(parseWhere({ age: { gte: 18 } }), { index: 'age', conditions: { gte: 18 } });
  t.deepEqual(parseWhere({ age: {} }), { index: 'age', conditions: {} });
  for (const wrong of [
    undefined,
    null,
    'a',
    [],
    {},
    { a: 1, b: 2 },
    { a: { ge: 1 } },
    { a: [1] },
    { a: { eq: {} } },
    { a: { prefix: 1 } },
  ]) {
    t.throws(() => parseWhere(wrong), { name: 'RingraftError' }, JSON.stringify(wrong));
  }
});

test('an operator of another query language is understood or refused, and never read as the start of a string', (t) => {
  for (const text of ['age==30', 'age = 30', 'age == 30']) t.deepEqual(parseCondition(text), parseCondition('age=30'));
  t.throws(() => parseCondition('age=..'), { code: 'BAD_REQUEST' });
  t.deepEqual(parseCondition('tag=<b>').conditions, { eq: '<b>' });
  t.deepEqual(parseCondition('tag="=x"').conditions, { eq: '=x' });
  for (const text of ['age<>18', 'age!=18', 'age=>18', 'age=<18', 'age===18', 'age>=', 'age<']) {
    t.throws(() => parseCondition(text), { code: 'BAD_REQUEST', message: /invalid condition/ }, text);
  }
});

test('a Date is searched for as JSON stores it', (t) => {
  t.deepEqual(parseWhere({ at: new Date(0) }).conditions, { eq: '1970-01-01T00:00:00.000Z' });
  t.deepEqual(parseWhere({ at: { gte: new Date(0) } }).conditions, { gte: '1970-01-01T00:00:00.000Z' });
});

test('an undefined operand is refused, unless it is one bound of two', (t) => {
  for (const age of [{ gte: undefined }, { gte: undefined, lte: undefined }, { prefix: undefined, gte: 'a' }])
    t.throws(() => parseWhere({ age }), { code: 'BAD_REQUEST' }, Object.keys(age).join());
});

test('an undefined or opaque value does not match everything', (t) => {
  const noConditions = [undefined, new Date(Number.NaN), /a/, new Map(), Buffer.alloc(0), [1n], new (class {})()];
  for (const token of [...noConditions, { eq: undefined }, { eq: undefined, lte: undefined }, { gte: /a/ }]) {
    t.throws(() => parseWhere({ token }), { code: 'BAD_REQUEST' }, String(token));
  }
  t.throws(() => parseWhere({ token: undefined }), { message: /^invalid condition for index token: undefined;/ });
  t.deepEqual(parseWhere({ age: { gte: 18, lte: undefined } }).conditions, { gte: 18 });
  t.deepEqual(parseWhere({ age: Object.create({ gte: 18 }) }).conditions, { gte: 18 });
  t.deepEqual(parseWhere({ age: Object.create(null) }).conditions, {});
});

test('paths lead to values, elements of lists and parts of keys', (t) => {
  const document = { a: { 'b c': [1, 'x', { d: true }] }, list: [{ sku: 'p' }, { sku: 'q' }, 3], none: {} };
  const found = (on: string) =>
    entriesOf([parseIndexSource(on)], Buffer.from('eu.anna/9'), Buffer.from(JSON.stringify(document)))[0];
  t.deepEqual(found("$.a['b c']"), [1, 'x'].map(entryOf));
  t.deepEqual(found('$.a["b c"][1]'), [entryOf('x')]);
  t.deepEqual(found('$.list[*].sku'), ['p', 'q'].map(entryOf));
  t.deepEqual(found('key:2'), [entryOf('anna')]);
  for (const on of ['$.none', '$.nowhere', '$.a.b', '$.list.sku', 'key:4', '$']) t.deepEqual(found(on), [], on);
  for (const on of ['email', '$email', '$.', '$.a[', 'key:0', 'key:x', `$.${'a'.repeat(300)}`]) {
    t.throws(() => parseIndexSource(on), { message: /invalid index path/ }, on);
  }
});
