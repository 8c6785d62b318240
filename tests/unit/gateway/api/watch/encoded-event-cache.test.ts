/** Goal: an event is encoded once for all its watchers, and never mistaken for another. Method: an encoder that counts. */
import test from '#ava';
import { EncodedEventCache } from '../../../../../src/gateway/api/watch/encoded-event-cache.js';
import type { WatchResponseEvent } from '../../../../../src/node/watch/index.js';

const put: WatchResponseEvent = {
  op: 'put',
  key: Buffer.from('a'),
  value: Buffer.from('1'),
  revision: 7,
  expiresAtMs: 0,
};

function counting() {
  const encoded: string[] = [];
  const events = new EncodedEventCache(({ op, key, value, revision }) => {
    encoded.push(`${op} ${key} ${value} ${revision}`);
    return Buffer.from(encoded.at(-1) as string);
  });
  return { encoded, events };
}

test('the watchers of a change share its encoding, and other events of its key get their own', (t) => {
  const { encoded, events } = counting();
  const { value: _, ...withoutValue } = put;
  const all = [put, { ...put }, withoutValue, { ...withoutValue, op: 'expire' } as const, { ...put, revision: 8 }];
  const chunks = all.map((event) => String(events.getOrEncode(event)));
  t.deepEqual(chunks, ['put a 1 7', 'put a 1 7', 'put a undefined 7', 'expire a undefined 7', 'put a 1 8']);
  t.deepEqual(encoded, chunks.slice(1));
});

test('only the latest events are kept', (t) => {
  const { encoded, events } = counting();
  events.getOrEncode(put);
  for (let at = 0; at < 2000; at++) events.getOrEncode({ ...put, key: Buffer.from(`other ${at}`) });
  events.getOrEncode(put);
  t.is(encoded.length, 2002);
});
