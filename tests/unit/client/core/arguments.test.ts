/**
 * Goal: a call owns its arguments from the moment it is made, and names that UTF-8 would merge are refused.
 * Method: a store over a transport that only records its calls.
 */
import test from '#ava';
import { bytes } from '../../../../src/client/sdk/codecs.js';
import { Store } from '../../../../src/client/sdk/store.js';
import type { KeyCall } from '../../../../src/protocol/calls/index.js';
import { outcomeOf, ScriptedClient } from './scripted-transport.js';

function open() {
  const client = new ScriptedClient();
  const store = new Store({ keyClient: client, timeoutMs: 5000 } as never);
  const sent = () =>
    (client.inFlight as KeyCall[]).map(({ key, value, options }) => `${key}${value}${options.ifValue ?? ''}`);
  return { client, store, sent };
}

const scratch = Buffer.alloc(1);
const encode = (letter: string) => scratch.fill(letter);

test('a codec may encode all keys and values into one buffer', (t) => {
  const { store, sent } = open();
  const codec = { encode, decode: String };
  const bucket = store.bucket('b', { codec, keys: codec });
  void [
    bucket.put('a', '1', { ifValue: '0' }),
    bucket.putMany(Object.entries({ b: '2', c: '3' })),
    bucket.getMany(['d', 'e']),
  ];
  t.deepEqual(sent(), ['a10', 'b2', 'c3', 'd', 'e']);
});

test('a program may reuse its buffers after a call, and a generator after a yield', (t) => {
  const { store, sent } = open();
  const bucket = store.bucket('b', { keys: bytes });
  function* pairs() {
    for (const letter of 'bc') yield [encode(letter), scratch] as const;
  }
  void [bucket.put(encode('a'), scratch, { ifValue: scratch }), bucket.putMany(pairs())];
  encode('x');
  t.deepEqual(sent(), ['aaa', 'bb', 'cc']);
});

test('update writes the key that it has read, and getMany names the keys that it was given', async (t) => {
  const { client, store, sent } = open();
  const key = Buffer.from('a');
  const list = ['b'];
  void store.bucket('b', { keys: bytes }).update(key, () => '1');
  const entries = store.bucket('b').getMany(list);
  key.fill('x');
  list[0] = 'x';
  client.round();
  await new Promise(setImmediate);
  t.deepEqual(sent(), ['a1']);
  t.is((await entries)[0]?.key, 'b');
});

test('half of a surrogate pair is refused in every name, and a whole pair is not', async (t) => {
  const { store, sent } = open();
  const bucket = store.bucket('b');
  const half = 'a\ud83d';
  const calls = [
    bucket.put(half, ''),
    bucket.getMany([half]),
    bucket.deleteMany([half]),
    bucket.getTogether([half]),
    bucket.add('k', half),
    bucket.put('k', '', { field: half }),
    bucket.put('k', '', { requestId: half }),
    bucket.count({ prefix: half }),
  ];
  t.deepEqual(sent(), []);
  t.deepEqual(new Set(await Promise.all(calls.map(outcomeOf))), new Set(['BAD_REQUEST no']));
  void bucket.put('\u{1F680}', half);
  t.deepEqual(sent(), ['\u{1F680}a\ufffd']);
});

test('the signal of a bulk call reaches each of its keys', async (t) => {
  const { client, store } = open();
  const controller = new AbortController();
  const keys = Array.from({ length: 3000 }, (_, at) => `k${at}`);
  const deleting = store.bucket('b').deleteMany(keys, { signal: controller.signal });
  const sent = client.turns.length;
  controller.abort('enough');
  t.like(await t.throwsAsync(deleting), { code: 'CLOSED', happened: 'unknown', cause: 'enough' });
  t.true(sent < keys.length);
  t.deepEqual([client.round(), client.turns.length, client.cancelled.length], [[], sent, sent]);
});
