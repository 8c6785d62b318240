/**
 * Goal: every result of a transaction or of `getTogether` belongs to the keys and values of its own call.
 * Method: scenarios on a simulated node, through both transports.
 */
import { pause } from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { bytes, text } from '../../../../src/client/sdk/index.js';
import { bucketName, createUniqueIndex, outcomeOf, testBothTransports } from './transaction-fixture.js';

const ofAnother = { code: 'BAD_REQUEST', happened: 'unknown' };

/** With the tag, all keys are in one shard. */
const tags = ['{t}', ''];

testBothTransports("a retry is refused if its stored outcome would show another key's value", async (t, door) => {
  const { bucket, values } = door;
  for (const tag of tags) {
    const [taken, first, second] = [`${tag}a`, `${tag}b`, `${tag}c`];
    await Promise.all([bucket.put(first, 1), bucket.put(second, 2)]);
    const begin = () => bucket.transaction().incr(taken).get(`${tag}d`);
    const take = (key: string) =>
      begin()
        .get(key)
        .delete(key)
        .run({ requestId: `take${tag}` });
    const result = await take(first);
    t.like(await outcomeOf(() => take(second)), ofAnother);
    t.like(
      await outcomeOf(() =>
        begin()
          .get(first)
          .incr(first)
          .run({ requestId: `take${tag}` }),
      ),
      ofAnother,
    );
    t.deepEqual(await take(first), result);
    t.deepEqual(await values(taken, first, second), [1, undefined, 2]);
  }
});

testBothTransports('a retry that writes other later keys gets the stored outcome', async (t, { bucket, values }) => {
  for (const tag of tags) {
    const [balance, rate] = [`${tag}balance`, `${tag}rate`];
    await bucket.put(rate, 7);
    const begin = () => bucket.transaction().incr(balance, -5);
    const pay = async (row: string) => {
      const steps = begin().put(`${tag}row${row}`, 5).delete(`${tag}due${row}`).get(rate);
      const { succeeded, results } = await steps.run({ requestId: `pay${tag}` });
      return { succeeded, results: results.map(({ key: _, ...outcome }) => outcome) };
    };
    const first = await pay('1');
    t.deepEqual(await pay('2'), first);
    t.deepEqual(await values(balance, `${tag}row1`, `${tag}row2`), [-5, 5, undefined]);

    await begin()
      .incr(rate)
      .run({ requestId: `count${tag}` });
    for (const steps of [begin().put(`${tag}log`, 0), begin().append(`${tag}log`, 'x')]) {
      const { results } = await steps.run({ requestId: `count${tag}` });
      t.like(results[1], { found: true, number: undefined, bytes: undefined }, 'the counter is not shown');
    }
  }
});

testBothTransports(
  'a retry with other later keys gets a stored refusal, which names none of them',
  async (t, { bucket }) => {
    for (const tag of tags) {
      await bucket.put(`${tag}taken`, 1);
      const claim = (key: string) =>
        bucket
          .transaction()
          .incr(`${tag}a`)
          .put(tag + key, 0, { ifAbsent: true })
          .run({ requestId: `claim${tag}` });
      await t.throwsAsync(claim('taken'), { code: 'CONFLICT', message: /taken/ });
      t.notRegex((await t.throwsAsync(claim('free'), { code: 'CONFLICT' })).message, /free/);
      t.is(await bucket.get(`${tag}a`), undefined);
    }
  },
);

testBothTransports('a retry with another later key is not refused for its own unique value', async (t, door) => {
  await createUniqueIndex(door);
  const signUp = (key: string) =>
    door.bucket.transaction().incr('users').put(key, { email: 'anna' }, { ifAbsent: true }).run({ requestId: 'id' });
  for (const key of ['u1', 'u2']) t.like(await signUp(key), { succeeded: true });
  t.deepEqual(await door.values('users', 'u1', 'u2'), [1, { email: 'anna' }, undefined]);
});

testBothTransports(
  'a retry may differ in its values, its comparisons and the branch that did not run',
  async (t, { bucket }) => {
    const run = (key: string) =>
      bucket.transaction().when(key, { revision: 0 }).put('a', key).otherwise().get(key).run({ requestId: 'id' });
    t.deepEqual(await run('b'), await run('c'));
  },
);

testBothTransports('a retry may drop trailing operations, but no others', async (t, { bucket }) => {
  for (const tag of tags) {
    const run = (keys: string) =>
      [...keys].reduce((steps, key) => steps.incr(tag + key), bucket.transaction()).run({ requestId: `id${tag}` });
    const { results } = await run('abc');
    t.deepEqual((await run('ab')).results, results.slice(0, 2));
    for (const keys of ['ac', 'abcd']) t.like(await outcomeOf(() => run(keys)), ofAnother);
  }
});

const withBinaryKeys = (keyClient: KeyClient) =>
  new Bucket(bucketName, {
    keyClient,
    watcher: undefined as never,
    timeoutMs: 5000,
    keyCodec: bytes,
    valueCodec: text,
  });

testBothTransports('a buffer may be reused as soon as a step has been added', async (t, { keys, transact, values }) => {
  const bucket = withBinaryKeys(keys);
  const buffer = Buffer.alloc(1);
  const transaction = bucket.transaction();
  for (const digit of '12') transaction.append(buffer.fill(digit), buffer);
  const { results } = await transaction.run();
  t.is(results.map(({ key }) => key).join(), '1,2');
  await transact(async (tx) => {
    for (const digit of '34') tx.put(bucket, buffer.fill(digit), digit);
  });
  t.deepEqual(await values(...'1234'), [1, 2, 3, 4]);
});

testBothTransports(
  'getTogether reads more keys than a transaction can, also if some are missing',
  async (t, { bucket }) => {
    const keys = Array.from({ length: 200 }, (_, at) => `seat${at}`);
    await bucket.putMany(keys.map((key) => [key, key]));
    for (const missing of [0, 1, 128]) {
      await bucket.deleteMany(keys.slice(0, missing));
      t.deepEqual(
        (await bucket.getTogether(keys)).map((entry) => entry?.value),
        keys.map((key, at) => (at < missing ? undefined : key)),
      );
    }
  },
);

testBothTransports('getTogether starts no further round after its timeout', async (t, { s, bucket, clock }) => {
  const keys = Array.from({ length: 130 }, (_, at) => `seat${at}`);
  await bucket.putMany(keys.map((key) => [key, key]));
  const writer = s.newClient(7);
  await writer.connect();
  s.cluster.network.distanceMs = () => 10;
  const read = outcomeOf(() => bucket.getTogether(keys, { timeout: 300 }));
  const writes = keys.slice(0, 100).map(async (key, at) => {
    await pause(clock, 10 * at);
    await writer.raw.put(bucketName, key, '0');
  });
  t.like(await read, { code: 'TIMEOUT', happened: 'no' });
  await Promise.all(writes);
});
