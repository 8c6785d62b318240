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
