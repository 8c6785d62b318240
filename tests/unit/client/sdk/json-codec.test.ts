/**
 * Goal: `json()` gives back what it was given, or refuses it.
 * Method: examples of each kind, and random values of all types.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { encodeModified, json } from '../../../../src/client/sdk/codecs.js';
import { fc } from '../../../support/fast-check.js';

const { encode, decode } = json<unknown>();
const read = (text: string | Uint8Array): unknown => decode(Buffer.from(text));

test('a value that JSON would change is refused at any depth', (t) => {
  const objects = [new Set([1]), new Map([[1, 2]]), new Error('e'), /a/, new Uint8Array(1), new ArrayBuffer(1)];
  const others = [Promise.resolve(1), new Date(Number.NaN), Number.NaN, -Infinity, () => 1, Symbol('s'), [undefined]];
  for (const [index, value] of [...objects, ...others, new Array(1), Object(Number.NaN)].entries())
    for (const whole of [value, [value], { a: { b: value } }, { toJSON: () => ({ value }) }])
      t.throws(() => encode(whole), { code: 'BAD_REQUEST' }, `value ${index}`);
  t.throws(() => encode(undefined), { code: 'BAD_REQUEST' });
  t.throws(() => encode({ roles: new Set() }), {
    message: 'cannot encode an object of class Set at "roles" as JSON. Convert it first, or use a codec of your own',
  });
});

test('toJSON, absent fields and instances of classes keep their usual meaning', (t) => {
  const point = new (class {
    x = 1;
  })();
  const set = Object.assign(new Set([1]), { toJSON: () => [1] });
  for (const value of [{ at: new Date(0), absent: undefined, point }, [set, Buffer.of(1), Object('a'), {}]])
    t.is(encode(value), JSON.stringify(value));
});

test('a large integer keeps its digits when another field changes', (t) => {
  for (const digits of ['1234567890123456789', '-9007199254740993', '9007199254740992', `1${'0'.repeat(400)}`]) {
    const account = read(`{"id":${digits},"visits":0}`) as { readonly id: bigint };
    t.is(account.id, BigInt(digits));
    t.is(encode({ ...account, visits: 1 }), `{"id":${digits},"visits":1}`);
  }
  const others = '[9007199254740991,0.12345678901234566,"1234567890123456789",1e+30]';
  t.deepEqual(read(others), JSON.parse(others));
});

test('a modified value keeps the digits of the decimals that did not change', (t) => {
  const [a, b] = ['0.10000000000000000001', '0.10000000000000000002'];
  const cases = [
    [`{"a":${a},"b":0.1}`, { b: 0.1, a: 0.1, c: 0.1 }, `{"b":0.1,"a":${a},"c":0.1}`],
    [`{"a":${a},"b":${b}}`, { a: 0.2, b: 0.1 }, `{"a":0.2,"b":${b}}`],
    [`[7,${a},${b}]`, [0.1, 0.1, 0.1], `[${a},${b},0.1]`],
    [`[${a},9007199254740992]`, [0.1, 9007199254740993n], `[${a},9007199254740993]`],
    ['-12345678901234567890.25', -12345678901234567000, '-12345678901234567890.25'],
    [`not JSON ${a}`, 0.1, '0.1'],
  ] as const;
  for (const [previous, value, text] of cases) t.is(encodeModified(json(), value, Buffer.from(previous)), text);
});

/** What a value stands for in JSON: a date is its text, an undefined field is absent, and a safe integer is a number. */
function meaningOf(value: unknown): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (value instanceof Date) return value.toISOString();
  if (Array.isArray(value)) return Array.from(value, meaningOf);
  if (Object.prototype.toString.call(value) !== '[object Object]') return value;
  const fields = Object.entries(value as object).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([name, field]) => [name, meaningOf(field)]));
}

test('any value is given back or refused', async (t) => {
  const anyValue = fc.anything({
    maxKeys: 3,
    withBigInt: true,
    withDate: true,
    withMap: true,
    withSet: true,
    withTypedArray: true,
    withSparseArray: true,
    withNullPrototype: true,
  });
  const property = fc.property(anyValue, (value) => {
    let text: string | Uint8Array;
    try {
      text = encode(value);
    } catch (error) {
      return isRingraftError(error, 'BAD_REQUEST');
    }
    return t.deepEqual(read(text), meaningOf(value));
  });
  await fc.assert(property, { numRuns: 5000, sampleRuns: 1000 });
});

test('no JSON value is refused', async (t) => {
  await fc.assert(fc.property(fc.jsonValue(), (value) => t.deepEqual(read(encode(value)), meaningOf(value))));
});
