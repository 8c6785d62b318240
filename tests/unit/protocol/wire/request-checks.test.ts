/** Goal: a request passes exactly if it fits its entry. Method: payloads against a small table. */
import test from '#ava';
import {
  isOneOf,
  isPositiveInteger,
  isText,
  objectWith,
  optional,
  orAbsent,
  parseRequest,
  required,
} from '../../../../src/protocol/wire/index.js';

const owner = optional('an owner', objectWith({ name: isText, age: orAbsent(isPositiveInteger) }));
const table = {
  open: { fields: { path: required('a path', isText), owner } },
  copy: {
    fields: { step: required('begin or end', isOneOf(['begin', 'end'])) },
    steps: { begin: { bytes: required('a size', isPositiveInteger) }, end: {} },
  },
};

const parse = (request: object, isStrict = false): unknown =>
  parseRequest(Buffer.from(JSON.stringify(request)), 'a request', table, () => isStrict);
const refused = { code: 'BAD_REQUEST' };

test('an optional field may be absent, but not null or of another type', (t) => {
  for (const owner of [undefined, { name: 'a' }, { name: 'a', age: 1 }])
    t.notThrows(() => parse({ op: 'open', path: 'p', owner }));
  for (const owner of [null, [], {}, { name: 'a', age: null }])
    t.throws(() => parse({ op: 'open', path: 'p', owner }), refused);
  t.throws(() => parse({ op: 'open' }), refused);
});

test('an unknown field is refused only if the operation is strict', (t) => {
  const request = { op: 'open', path: 'p', mode: 1 };
  t.deepEqual(parse(request), request);
  t.throws(() => parse(request, true), refused);
});

test('a field of any step is checked if it is present', (t) => {
  t.notThrows(() => parse({ op: 'copy', step: 'end' }));
  for (const step of ['begin', 'end']) t.throws(() => parse({ op: 'copy', step, bytes: 0 }), refused);
  t.throws(() => parse({ op: 'copy', step: 'middle' }), refused);
});
