/** Goal: `json()` warns of each class of object whose content JSON loses, and of nothing else. */
import test from '#ava';
import { json } from '../../../../src/client/sdk/index.js';
import { warningWith } from '../../../support/warnings.js';

test('an object that becomes {} is stored as that, with a warning that names its class', async (t) => {
  const values: Readonly<Record<string, unknown>> = {
    Map: new Map([['a', 1]]),
    Set: { tags: new Set(['a']) },
    Promise: [Promise.resolve(1)],
    RegExp: { rules: [{ pattern: /a/ }] },
    Error: { failure: new TypeError('failed') },
    URLSearchParams: new URLSearchParams('a=1'),
  };
  for (const [name, value] of Object.entries(values)) {
    t.is(json().encode(value), JSON.stringify(value));
    t.truthy(await warningWith(`every ${name} as {}`), name);
  }
});

test('an object that loses nothing causes no warning', async (t) => {
  const converted = { hidden: new WeakSet(), toJSON: () => ({}) };
  json().encode([{}, '{}', [], null, Object.create(null), new Date(), Buffer.alloc(0), Object(1), converted]);
  for (const name of ['Object', 'Array', 'Date', 'Uint8Array', 'Number', 'WeakSet'])
    t.is(await warningWith(`every ${name} as {}`), undefined);
});

test('what JSON does not visit is not visited', (t) => {
  let visits = 0;
  const hiding = (object: object) => Object.defineProperty(object, 'hidden', { enumerable: true, get: () => visits++ });
  const value = [{}, hiding([1]), hiding(Object(1)), hiding({ toJSON: () => 2 })];
  t.deepEqual([json().encode(value), visits], ['[{},[1],1,2]', 0]);
});

test('a getter that changes its result can neither fail nor prolong the encoding', (t) => {
  let visits = 0;
  const endless = (): object => ({
    get next() {
      return ++visits < 10_000 ? endless() : null;
    },
  });
  for (const later of [endless, () => JSON.parse('invalid'), () => new Array(2 ** 32 - 1)]) {
    const results = [() => ({}), later];
    const value = Object.defineProperty({}, 'a', { enumerable: true, get: () => results.shift()?.() });
    t.is(json().encode(value), '{"a":{}}');
    t.true(visits < 10);
  }
});
