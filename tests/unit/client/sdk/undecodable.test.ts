/**
 * Goal: a key or value that its codec cannot decode is reported once, by name, and costs a watch or a replica no other change.
 * Method: scripted nodes on a virtual clock, with a codec that throws its own error class for everything that begins with `bad`.
 */
import { once } from 'node:events';
import test from '#ava';
import { isRingraftError, type RingraftError, randomBetween, seededRandom } from '../../../../src/base/index.js';
import { WatchPosition } from '../../../../src/client/api/watch/watch-position.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { type Codec, json, text, type Watch, type WatchEvent } from '../../../../src/client/sdk/index.js';
import { FakeClient } from '../../../support/fakes/fake-client.js';
import { watchedBucket } from '../../../support/fakes/watch-node.js';
import { testSeed } from '../../../support/seed.js';

const picky: Codec<string> = {
  encode: text.encode,
  decode(bytes) {
    if (bytes.toString().startsWith('bad')) throw new RangeError('not for this program');
    return bytes.toString();
  },
};

const shown = (event: WatchEvent<string>): string => {
  if (event.type === 'put') return `${event.key}=${event.value}`;
  return 'key' in event ? `${event.type} ${event.key}` : event.type;
};

/** The events up to `caughtUp` or the first error, which shows as `!key`. */
async function untilStop(watch: Watch<string>): Promise<string[]> {
  const events: string[] = [];
  try {
    for await (const event of watch) {
      events.push(shown(event));
      if (event.type === 'caughtUp') break;
    }
  } catch (error) {
    if (!isRingraftError(error, 'BAD_REQUEST')) throw error;
    events.push(`!${error.fields.key}`);
  }
  return events;
}

test('a watch resumed from the first page of the listing reports no key twice and keeps no deleted key', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket(picky);
  start('n1');
  for (const [key, value] of Object.entries({ a: '1', b: 'bad', c: 'bad', d: '4' })) keys.put(key, value);
  const first = bucket.watch();
  t.deepEqual(await clock.until(untilStop(first)), ['a=1', '!b']);
  keys.remove('a');
  const second = bucket.watch({ since: first.since });
  t.deepEqual(await clock.until(untilStop(second)), ['reset', '!c']);
  const third = bucket.watch({ since: second.since });
  t.deepEqual(await clock.until(untilStop(third)), ['reset', 'd=4', 'caughtUp']);
  t.is(third.since, '1-5', "the token is the node's own again");
});

test('a watch resumed in the middle of a page reports a newer undecodable value of the same key', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket(picky);
  start('n1');
  keys.put('a', '1');
  const listing = bucket.watch();
  await clock.until(untilStop(listing));
  keys.put('b', 'bad');
  keys.remove('a');
  const { since } = listing;
  const stopped = bucket.watch({ since });
  t.deepEqual(await clock.until(untilStop(stopped)), ['!b']);
  t.deepEqual(await clock.until(untilStop(bucket.watch({ since: stopped.since }))), ['delete a', 'caughtUp']);
  keys.put('b', 'bad');
  t.deepEqual(await clock.until(untilStop(bucket.watch({ since: stopped.since }))), ['delete a', '!b']);
});

test('without revisions a skip marker hides only the same value, and only until the key changes', (t) => {
  const put = (value: string) =>
    ({ op: 'put', key: Buffer.from('k'), value: Buffer.from(value), revision: 0, expiresAtMs: 0 }) as const;
  const pageOf = (value: string) => ({ changes: [put(value)], since: 'next', isCaughtUp: false, isReset: false });
  const stopped = new WatchPosition('token');
  stopped.skipChange(put('bad'));
  const resumed = new WatchPosition(stopped.since);
  t.is(resumed.nodeToken, 'token');
  t.deepEqual(resumed.beginPage(pageOf('bad')), []);
  t.deepEqual(resumed.beginPage(pageOf('good')), [put('good')]);
  t.is(resumed.since, 'token');
  for (const since of ['.', 'token.', 'token.short', `${stopped.since}.`]) {
    t.throws(() => new WatchPosition(since), { code: 'BAD_REQUEST', message: /invalid resume token/ }, since);
  }
});

test('a skip marker outlasts a caught-up page of a node that does not have its change yet', (t) => {
  const bad = { op: 'put', key: Buffer.from('k'), value: Buffer.from('bad'), revision: 7, expiresAtMs: 0 } as const;
  const stopped = new WatchPosition('token');
  stopped.skipChange(bad);
  const resumed = new WatchPosition(stopped.since);
  const lagging = { changes: [], since: 'same', isCaughtUp: true, isReset: false };
  resumed.beginPage(lagging);
  resumed.endPage(lagging);
  t.is(resumed.since, 'same');
  t.deepEqual(resumed.beginPage({ ...lagging, changes: [bad] }), []);
});

test('a program that resumes after every error ends with the state of the bucket, at any page size', async (t) => {
  const random = seededRandom(testSeed);
  const below = (limit: number): number => Math.floor(randomBetween(random, 0, limit)) % limit;
  for (let round = 0; round < 60; round++) {
    const { clock, keys, bucket, start } = watchedBucket(picky);
    start('n1').maxEvents = 1 + (round % 6);
    const stored = new Map<string, string>();
    const change = (): void => {
      const [key, value] = [`k${below(8)}`, `${below(2) === 0 ? 'bad' : 'good'}${keys.lastRevision}`];
      if (below(4) > 0) {
        keys.put(key, value);
        stored.set(key, value);
      } else if (stored.delete(key)) keys.remove(key);
    };
    for (let count = 0; count < 12; count++) change();
    const held = new Map<string, string>();
    const reported: string[] = [];
    let since: string | undefined;
    for (let stops = 0, last = ''; last !== 'caughtUp'; stops++) {
      if (stops < 10) change();
      if (stops === 2 && round % 5 === 0) keys.invalidateTokens();
      const watch = bucket.watch({ since });
      for (last of await clock.until(untilStop(watch))) {
        const [key = '', value] = last.replace(/^(!|delete )/, '').split('=');
        if (last === 'reset') held.clear();
        else if (value === undefined) held.delete(key);
        else held.set(key, value);
        if (last.startsWith('!')) reported.push(stored.get(key) ?? '');
      }
      ({ since } = watch);
      if (stops > 100) return t.fail(`seed ${testSeed}, round ${round}: the watch makes no progress`);
    }
    const where = `seed ${testSeed}, round ${round}`;
    t.deepEqual([...held].sort(), [...stored].filter(([, value]) => value.startsWith('good')).sort(), where);
    for (const value of stored.values()) t.is(reported.includes(value), value.startsWith('bad'), where);
    if (round % 5 !== 0) t.is(new Set(reported).size, reported.length, where);
  }
});

test('onDecodeError gets the error of a value or a key, and the loop goes on', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket(picky, picky);
  start('n1');
  for (const [key, value] of Object.entries({ a: 'bad', 'bad key': '2', c: '3' })) keys.put(key, value);
  const errors: RingraftError[] = [];
  const watch = bucket.watch({ onDecodeError: (error) => errors.push(error) });
  t.deepEqual(await clock.until(untilStop(watch)), ['c=3', 'caughtUp']);
  t.deepEqual(
    errors.map(({ code, message, fields, cause }) => [code, message, fields.key, cause instanceof RangeError]),
    [
      ['BAD_REQUEST', 'key "a" of bucket default: not for this program', 'a', true],
      ['BAD_REQUEST', 'key "bad key" of bucket default: not for this program', 'bad key', true],
    ],
  );
  const failing = bucket.watch({ onDecodeError: () => Promise.reject(new Error('the program gives up')) });
  await clock.until(t.throwsAsync(untilStop(failing), { message: 'the program gives up' }));
});

test('a replica outlives an error of any class, serves no stale value and reports the key', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket(picky);
  start('n1');
  for (const [key, value] of Object.entries({ a: '1', b: 'bad', c: '3' })) keys.put(key, value);
  const reported: unknown[] = [];
  const replica = bucket.replica({ onDecodeError: ({ fields }) => reported.push(fields.key) });
  await clock.until(replica.ready);
  keys.put('a', 'bad');
  keys.put('c', '4');
  await clock.advance(100);
  t.deepEqual(reported, ['b', 'a']);
  t.throws(() => replica.get('a'), { instanceOf: RangeError });
  t.deepEqual([...replica], [{ key: 'c', value: '4', revision: 5 }]);
  t.true(replica.isCurrent);
});

test('a replica without onDecodeError warns that onChange misses a change', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket(picky);
  start('n1');
  keys.put('a', '1');
  const changes: string[] = [];
  const replica = bucket.replica({ onChange: (change) => changes.push(shown(change)) });
  await clock.until(replica.ready);
  const warned = once(process, 'warning');
  keys.put('a', 'bad');
  keys.put('b', '2');
  await clock.advance(100);
  t.deepEqual(changes, ['a=1', 'b=2']);
  t.regex(String(await warned), /^RingraftWarning: key "a" of bucket default: .*onDecodeError/);
  t.throws(() => [...replica], { instanceOf: RangeError });
});

test('errors of scan, keys and find name the key', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a', 'bad');
  const find = () => client.scan('default', {});
  const deps = { keyClient: Object.assign(client, { find }), watcher: watchedBucket().watcher, timeoutMs: 1000 };
  const bucket = new Bucket('default', { ...deps, valueCodec: json(), keyCodec: text });
  const own = new Bucket('default', { ...deps, valueCodec: picky, keyCodec: text });
  await t.throwsAsync(own.scan().next(), { instanceOf: RangeError }, 'programs catch the errors of their own codecs');
  for (const entries of [bucket.scan(), bucket.find({ age: 1 })]) {
    t.like(await t.throwsAsync(entries.next(), { message: /^key "a" of bucket default/ }), { fields: { key: 'a' } });
  }
  await client.delete('default', 'a');
  await client.put('default', Buffer.of(0xff, 0), '1');
  const error = await t.throwsAsync(bucket.keys().next(), { message: /^key 0xff00 of bucket default/ });
  t.like(error, { fields: { key: { base64: '/wA=' } } });
});
