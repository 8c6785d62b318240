/**
 * Goal: a local replica matches its bucket and is never temporarily empty, and reads after `fresh()` see all earlier
 * writes.
 * Method: fake nodes serve `kv.watch` from a list of changes, and forget, die or hang as the test chooses.
 */
import test from '#ava';
import type { RingraftError } from '../../../../src/base/index.js';
import type { Replica } from '../../../../src/client/sdk/index.js';
import { watchedBucket } from '../../../support/fakes/watch-node.js';
import { wallStartMs } from '../../../support/virtual-clock.js';
import { warningWith } from '../../../support/warnings.js';

const contents = (replica: Replica<string>): Record<string, string> =>
  Object.fromEntries(Array.from(replica, ({ key, value }) => [key, value]));

test('a replica loads the whole bucket, then follows each change', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1').maxEvents = 2;
  for (const key of ['a', 'b', 'c', 'd', 'e']) keys.put(key, '1');
  const replica = bucket.replica();
  t.throws(() => replica.get('a'), { message: /await its `ready`/ }, 'no key is missing from what is not there yet');
  t.false(replica.isCurrent);
  await clock.until(replica.ready);
  t.is(replica.size, 5);
  t.true(replica.isCurrent);
  keys.put('a', '2');
  keys.remove('b');
  await clock.advance(100);
  t.deepEqual(contents(replica), { a: '2', c: '1', d: '1', e: '1' });
  t.deepEqual(replica.get('a'), { key: 'a', value: '2', revision: 6 });
  t.false(replica.has('b'));
});

test('during a resync the old data serve until the new are complete, and only differences are reported', async (t) => {
  const { clock, bus, keys, bucket, start } = watchedBucket();
  start('n1').maxEvents = 2;
  for (const key of ['a', 'b', 'c', 'd', 'e']) keys.put(key, '1');
  const changes: string[] = [];
  const replica = bucket.replica({ onChange: ({ type, key }) => changes.push(`${type} ${key}`) });
  await clock.until(replica.ready);
  t.deepEqual(changes.splice(0).toSorted(), ['put a', 'put b', 'put c', 'put d', 'put e']);
  keys.invalidateTokens();
  keys.remove('b');
  keys.put('c', '2');
  bus.delayMs = () => 100;
  const sizes = new Set<number>();
  for (let step = 0; step < 100; step++) {
    sizes.add(replica.size);
    if (step === 20) t.false(replica.isCurrent);
    await clock.advance(10);
  }
  t.deepEqual([...sizes], [5, 4]);
  t.deepEqual(contents(replica), { a: '1', c: '2', d: '1', e: '1' });
  t.deepEqual(changes, ['delete b', 'put c']);
  t.true(replica.isCurrent);
});

test('fresh() covers all earlier writes, and leaves no request pending', async (t) => {
  const { clock, bus, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  const replica = bucket.replica();
  await clock.until(replica.ready);
  // Delay the response to the long poll.
  bus.delayMs = ({ options }) => (options.headers !== undefined && node.lastResponseWaited ? 300 : 1);
  for (let round = 0; round < 20; round++) {
    keys.put('a', String(round));
    await clock.until(Promise.all([replica.fresh(), replica.fresh()]));
    t.is(replica.get('a')?.value, String(round));
    if (round % 3 === 0) await clock.advance(400);
    t.is(replica.get('a')?.value, String(round), 'an answer that was late is older');
  }
  await clock.advance(1000);
  for (let round = 0; round < 20; round++) await clock.until(replica.fresh());
  t.is(node.waitingCount, 1);
  keys.put('a', 'last');
  await clock.advance(1000);
  t.is(replica.get('a')?.value, 'last');
});

test('an undecodable value does not affect other keys', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1');
  keys.put('a', '1');
  keys.putBytes('b', Buffer.from([0xff]));
  const changes: string[] = [];
  const replica = bucket.replica({ onChange: ({ key }) => changes.push(key) });
  await clock.until(replica.ready);
  t.is(replica.get('a')?.value, '1');
  t.true(replica.has('b'));
  t.throws(() => replica.get('b'), { message: /key "b" of bucket default/ });
  keys.put('b', '2');
  await clock.advance(100);
  t.is(replica.get('b')?.value, '2');
  t.deepEqual(changes, ['a', 'b']);
});

test('a replica that has ended reports why, to new and to waiting callers', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  node.error = 'NOT_FOUND';
  const none = bucket.replica();
  t.is(((await clock.until(t.throwsAsync(none.ready))) as RingraftError).code, 'NOT_FOUND');
  t.throws(() => none.size, { message: /NOT_FOUND|no/ });
  node.error = undefined;
  keys.put('a', '1');
  const replica = bucket.replica();
  await clock.until(replica.ready);
  node.error = 'BUSY';
  const waiting = t.throwsAsync(replica.fresh());
  await clock.advance(500);
  t.false(replica.isCurrent, 'nobody answers');
  t.is(replica.get('a')?.value, '1');
  await replica.close();
  t.is(((await clock.until(waiting)) as RingraftError).code, 'CLOSED');
  t.throws(() => replica.get('a'), { message: /closed/ });
  await t.throwsAsync(replica.fresh(), { message: /closed/ });
  node.error = undefined;
  const asked = node.received.length;
  await clock.advance(200_000);
  t.is(node.received.length, asked);
});

test('an expired key is absent, even before the cluster reports its expiry', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1');
  keys.put('a', '1', wallStartMs - 1);
  keys.put('b', '1', wallStartMs + 100_000);
  const replica = bucket.replica();
  await clock.until(replica.ready);
  t.is(replica.get('a'), undefined);
  t.deepEqual([replica.has('a'), replica.has('b'), replica.size], [false, true, 1]);
  t.deepEqual(contents(replica), { b: '1' });
});

for (const offsetMs of [600_000, -600_000]) {
  for (const when of ['from the start', 'after a jump']) {
    test(`keys expire by the cluster's clock if the client's is off by ${offsetMs} ms ${when}`, async (t) => {
      const { clock, keys, bucket, start } = watchedBucket();
      start('n1');
      keys.put('short', '1', wallStartMs + 10_000);
      keys.put('long', '1', wallStartMs + 100_000);
      if (when === 'from the start') clock.wallOffsetMs = offsetMs;
      const replica = bucket.replica();
      await clock.until(replica.ready);
      clock.wallOffsetMs = offsetMs;
      t.deepEqual(contents(replica), { short: '1', long: '1' });
      await clock.advance(10_100);
      t.deepEqual([replica.has('short'), replica.has('long'), replica.size], [false, true, 1]);
    });
  }
}

test('fresh() hides the keys that expired while the machine was suspended', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  keys.put('a', '1', wallStartMs + 10_000);
  const replica = bucket.replica();
  await clock.until(replica.ready);
  clock.suspendedMs = 20_000;
  node.suspendedMs = 20_000;
  await clock.until(replica.fresh());
  t.false(replica.has('a'));
});

test('a replica asks for the time only if a key has a TTL, then once a minute, and again after a failure', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  const node = start('n1');
  clock.wallOffsetMs = 600_000;
  keys.put('a', '1');
  const replica = bucket.replica();
  await clock.until(replica.ready);
  t.is(node.descriptionCount, 0);
  node.sendsDescriptions = false;
  keys.put('b', '1', wallStartMs + 300_000);
  keys.put('a', '2');
  await clock.advance(10_000);
  t.is(replica.get('a')?.value, '2');
  node.sendsDescriptions = true;
  await clock.until(replica.fresh());
  await clock.advance(10_000);
  node.descriptionCount = 0;
  for (let second = 0; second < 90; second++) {
    t.true(replica.has('b'));
    await clock.advance(1000);
  }
  t.is(node.descriptionCount, 1);
});

test('changes do not wait for the time again once a request for it has failed', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1').sendsDescriptions = false;
  keys.put('a', '0', wallStartMs + 300_000);
  const replica = bucket.replica();
  await clock.until(replica.ready);
  for (let second = 1; second <= 20; second++) {
    keys.put('a', String(second), wallStartMs + 300_000);
    await clock.advance(1000);
    t.is(replica.get('a')?.value, String(second));
  }
});

test('a login that is limited to some keys asks for the time in the form that its watch may use', async (t) => {
  const { clock, bus, bucket, watcher } = watchedBucket();
  const bucketSubject = 'kv.watch.default';
  bus.filter = ({ subject }) => {
    if (subject === bucketSubject) clock.after(1, () => bus.denySubject(subject));
    return false;
  };
  bucket.replica({ prefix: 'web.' });
  await clock.advance(10);
  void watcher.createClusterClock({ bucket: 'default', prefix: Buffer.from('web.'), isExact: false }).synchronize();
  await clock.advance(10);
  t.deepEqual(
    bus.published.map(({ subject }) => subject),
    [bucketSubject, 'kv.watch.default.web.>', 'kv.watch.default.web.>'],
  );
});

test('after a rollback onChange reports a key that has another value under the same revision', async (t) => {
  const { clock, keys, bucket, start } = watchedBucket();
  start('n1');
  keys.put('a', 'undone');
  const changes: unknown[] = [];
  const replica = bucket.replica({ onChange: (event) => changes.push(event) });
  await clock.until(replica.ready);
  keys.rollBack();
  keys.put('a', 'new');
  await clock.advance(100);
  t.deepEqual(changes.slice(1), [{ type: 'put', key: 'a', value: 'new', revision: 1 }]);
});

test('without heartbeats a replica stays current, and notices a silent node within 3 s', async (t) => {
  for (let phaseMs = 0; phaseMs < 2000; phaseMs += 300) {
    const { clock, bucket, start } = watchedBucket();
    const node = start('n1');
    node.sendsHeartbeats = false;
    const replica = bucket.replica();
    await clock.advance(20_000);
    for (let ms = 0; ms < 6000 + phaseMs; ms += 100) {
      await clock.advance(100);
      t.true(replica.isCurrent);
    }
    node.hang();
    await clock.advance(3000);
    t.false(replica.isCurrent);
  }
});

test('a callback that throws or rejects ends nothing, and causes a warning', async (t) => {
  const decode = (bytes: Buffer): string => String(JSON.parse(bytes.toString()));
  const { clock, keys, bucket, start } = watchedBucket({ encode: String, decode });
  start('n1');
  keys.put('a', '1');
  keys.put('b', 'no JSON');
  const fail = (): never => {
    throw new Error('thrown');
  };
  const replicas = [fail, () => Promise.reject(new Error('rejected'))].map((callback) =>
    bucket.replica({ onChange: callback, onDecodeError: callback }),
  );
  await clock.until(Promise.all(replicas.map(({ ready }) => ready)));
  keys.put('b', '2');
  await clock.advance(100);
  for (const replica of replicas) t.deepEqual(contents(replica), { a: '1', b: '2' });
  for (const name of ['onChange', 'onDecodeError'])
    for (const reason of ['thrown', 'rejected'])
      t.truthy(await warningWith(`${name} of a local replica of bucket default failed: ${reason}`));
});
