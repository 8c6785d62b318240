/**
 * Goal: a repeated request id gets its first response, whatever has changed in between.
 * Method: simulated scenarios. Each request is sent, something changes, and the request is sent again.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { reusedIdMessage } from '../../../../src/node/multiraft/operations/results.js';
import type { TransactionRequest } from '../../../../src/protocol/calls/index.js';
import type { ManagerRequest } from '../../../../src/protocol/wire/index.js';
import { UniqueChecks } from '../../../../src/router/unique/checks.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const options = { shards: 4, seeds: [1] };
const name = 'default';
/** The virtual time for every shard to learn of a map change. */
const spreadMs = 2000;

/** The result, or the error as plain data. */
const responseTo = (s: ClusterScenario, request: Promise<unknown>): Promise<unknown> =>
  s.wait(
    request.catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
      const { code, happened, message, fields } = error;
      return { code, happened, message, fields };
    }),
  );

const put = (s: ClusterScenario, key: string, value: string, requestId: string): Promise<unknown> =>
  responseTo(s, s.client.raw.put(name, key, value, { requestId }));

const transact = (s: ClusterScenario, request: TransactionRequest, requestId: string): Promise<unknown> =>
  responseTo(s, s.client.raw.transact(name, request, { requestId }));

const read = async (s: ClusterScenario, key: string): Promise<string | undefined> =>
  (await s.wait(s.client.raw.get(name, key)))?.value.toString();

async function order(s: ClusterScenario, request: ManagerRequest): Promise<void> {
  await s.manage(request);
  await s.runFor(spreadMs);
}

async function createUniqueIndex(s: ClusterScenario, index: string): Promise<void> {
  await order(s, { op: 'createIndex', name, index, on: `$.${index}`, unique: true, onDuplicates: 'withdraw' });
  await s.runFor(2 * spreadMs);
}

const user = (email: string, phone = email): string => JSON.stringify({ email, phone });

test(
  'NOT_UNIQUE is repeated with its index after the other key and the index have gone',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await createUniqueIndex(s, 'email');
    await createUniqueIndex(s, 'phone');
    await put(s, 'anna', user('a', '1'), 'anna');
    const signUp: TransactionRequest = {
      do: [
        { op: 'incr', key: 'users' },
        { op: 'put', key: 'carl', value: user('a', '2') },
      ],
    };
    const sendRequest = async () => [await put(s, 'bob', user('b', '1'), 'bob'), await transact(s, signUp, 'carl')];
    const first = await sendRequest();
    t.like(first, [
      { code: 'NOT_UNIQUE', happened: 'no', fields: { index: 'phone' } },
      { code: 'NOT_UNIQUE', happened: 'no', fields: { index: 'email' } },
    ]);
    await s.wait(s.client.raw.delete(name, 'anna'));
    t.deepEqual(await sendRequest(), first);
    for (const index of ['phone', 'email']) {
      await order(s, { op: 'dropIndex', name, index });
      t.deepEqual(await sendRequest(), first, `without the index ${index}`);
    }
    t.deepEqual(
      [await read(s, 'bob'), await read(s, 'carl'), await read(s, 'users')],
      [undefined, undefined, undefined],
    );
  }),
);

test(
  'a write is done once while a unique index comes and goes and another key takes its value',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const before = await put(s, 'anna', user('a'), 'anna');
    await createUniqueIndex(s, 'email');
    const signUp: TransactionRequest = {
      do: [
        { op: 'incr', key: 'users' },
        { op: 'put', key: 'carl', value: user('c') },
      ],
    };
    const sendRequest = async () => [
      await put(s, 'anna', user('a'), 'anna'),
      await put(s, 'bob', user('b'), 'bob'),
      await transact(s, signUp, 'carl'),
    ];
    const first = await sendRequest();
    t.deepEqual(first[0], before);
    t.like(first, [{ code: undefined }, { code: undefined }, { succeeded: true }]);
    await s.wait(s.client.raw.delete(name, 'bob'));
    t.like(await put(s, 'dora', user('b'), 'dora'), { code: undefined });
    t.deepEqual(await sendRequest(), first);
    await order(s, { op: 'dropIndex', name, index: 'email' });
    t.deepEqual(await sendRequest(), first);
    t.deepEqual([await read(s, 'bob'), await read(s, 'users')], [undefined, '1']);
  }),
);

test(
  'a write succeeds although the map of its client lacks the newest unique index',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await createUniqueIndex(s, 'email');
    await put(s, 'anna', user('a'), 'anna');
    await createUniqueIndex(s, 'phone');
    const first = await put(s, 'bob', '{"phone":"2"}', 'bob');
    t.like(first, { code: undefined });
    t.deepEqual(await put(s, 'bob', '{"phone":"2"}', 'bob'), first);
  }),
);

const tooLarge = { code: 'TOO_LARGE', happened: 'no' };
const long = 'x'.repeat(100);
const limitValues = (s: ClusterScenario, maxValueBytes: number): Promise<void> =>
  order(s, { op: 'configureBucket', name, maxValueBytes });

/** A single write, a transaction in one shard and one over several. `run` names their keys and ids. */
async function writeLongValues(s: ClusterScenario, run: string): Promise<unknown[]> {
  const puts = (keys: readonly string[]) =>
    keys.map((key) => ({ op: 'put', key: `${run}${key}`, value: long }) as const);
  return [
    await put(s, run, long, run),
    await transact(s, { do: puts(['{a}1', '{a}2']) }, run),
    await transact(s, { do: puts([...'abcdefgh']) }, `${run} over shards`),
  ];
}

test(
  'a write keeps its response when the value limit of its bucket is lowered or raised',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const done = await writeLongValues(s, 'early');
    t.like(done, [{ code: undefined }, { succeeded: true }, { succeeded: true }]);
    await limitValues(s, 10);
    t.deepEqual(await writeLongValues(s, 'early'), done);
    const refusal = { ...tooLarge, message: 'a value in bucket default can have at most 10 bytes' };
    t.like(await writeLongValues(s, 'late'), [refusal, refusal, refusal]);
    await limitValues(s, 0);
    t.like(await writeLongValues(s, 'late'), [tooLarge, refusal, refusal]);
    t.deepEqual(
      [await read(s, 'late'), await read(s, 'late{a}1'), await read(s, 'latea')],
      [undefined, undefined, undefined],
    );
  }),
);

test(
  'a write that is too large for its bucket shares no response with another kind of write',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await limitValues(s, 10);
    const remove = (key: string) => responseTo(s, s.client.raw.delete(name, key, { requestId: 'same' }));
    const refusal = { code: 'BAD_REQUEST', happened: 'no', message: reusedIdMessage };
    await remove('a');
    t.like(await put(s, 'a', 'x'.repeat(11), 'same'), refusal);
    t.like(await put(s, 'b', 'x'.repeat(11), 'same'), tooLarge);
    t.like(await remove('b'), refusal);
  }),
);

test(
  'a transaction over several shards keeps its response when the values that it reads grow or shrink',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const keys = [...'abcdefgh'];
    const fill = async (value: string): Promise<void> => {
      for (const key of keys) await s.wait(s.client.raw.put(name, key, value));
    };
    const request: TransactionRequest = {
      do: [{ op: 'incr', key: 'n' }, ...keys.map((key) => ({ op: 'get', key }) as const)],
    };
    await fill('small');
    const done = await transact(s, request, 'early');
    t.like(done, { succeeded: true });
    await fill('x'.repeat(30_000));
    t.deepEqual(await transact(s, request, 'early'), done);
    const refusal = await transact(s, request, 'late');
    t.like(refusal, tooLarge);
    await fill('small');
    t.deepEqual(await transact(s, request, 'late'), refusal);
    t.is(await read(s, 'n'), '1');
  }),
);

test(
  'a write keeps its response when its bucket fills or gets free space',
  clusterScenario({ ...options, shards: 1 }, async (t, s) => {
    await s.start();
    await order(s, { op: 'configureBucket', name, maxBytes: 250 });
    const sendRequest = async () => [
      await put(s, 'a', long, 'a'),
      await put(s, 'b', long, 'b'),
      await put(s, 'c', long, 'c'),
    ];
    const first = await sendRequest();
    t.like(first, [{ code: undefined }, { code: undefined }, { code: 'BUCKET_FULL' }]);
    t.deepEqual(await sendRequest(), first);
    await order(s, { op: 'configureBucket', name, maxBytes: 0 });
    t.deepEqual(await sendRequest(), first);
  }),
);

test(
  'a write is refused under the request id of another kind of write, which keeps its response',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    const others = ['b', 'c', 'd', 'e', 'f'];
    const writes: Readonly<Record<string, (key: string, id: { requestId: string }) => Promise<unknown>>> = {
      put: (key, id) => raw.put(name, key, '5', id),
      incr: (key, id) => raw.incr(name, key, 1, id),
      append: (key, id) => raw.append(name, key, '0', id),
      touch: (key, id) => raw.touch(name, key, 3_600_000, id),
      delete: (key, id) => raw.delete(name, key, id),
      purge: (key, id) => raw.delete(name, key, { ...id, purge: true }),
      getdel: (key, id) => raw.getdel(name, key, id),
      transaction: (key, id) => raw.transact(name, { do: [{ op: 'incr', key }] }, id),
      'transaction over shards': (key, id) =>
        raw.transact(name, { do: [key, ...others].map((each) => ({ op: 'incr', key: each })) }, id),
    };
    const refusal = { code: 'BAD_REQUEST', happened: 'no', message: reusedIdMessage };
    for (const [key, write] of Object.entries(writes)) {
      await s.wait(raw.put(name, key, '1'));
      const first = await responseTo(s, write(key, { requestId: key }));
      const before = [await read(s, key), await read(s, 'b')];
      for (const [kind, other] of Object.entries(writes)) {
        if (kind.split(' ')[0] === key.split(' ')[0]) continue;
        t.like(await responseTo(s, other(key, { requestId: key })), refusal, `${kind} after ${key}`);
      }
      t.deepEqual([await read(s, key), await read(s, 'b')], before, key);
      t.deepEqual(await responseTo(s, write(key, { requestId: key })), first, key);
    }
  }),
);

test(
  'a transaction on a bucket that was removed after the client fetched its map is NOT_FOUND',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await order(s, { op: 'createBucket', name: 'gone' });
    await s.wait(s.client.raw.bucketNamed('gone'));
    await order(s, { op: 'removeBucket', name: 'gone' });
    const response = await responseTo(s, s.client.raw.transact('gone', { do: [{ op: 'incr', key: 'a' }] }));
    t.like(response, { code: 'NOT_FOUND', happened: 'no' });
  }),
);

// Serial, because the other scenarios of this process would run into the replaced method.
test.serial(
  'a write that finds its bucket full after the check of a unique index is refused',
  clusterScenario({ ...options, shards: 1 }, async (t, s) => {
    await s.start();
    await createUniqueIndex(s, 'email');
    await order(s, { op: 'configureBucket', name, maxBytes: 1000 });
    const { withUniquenessChecks } = UniqueChecks.prototype;
    UniqueChecks.prototype.withUniquenessChecks = async function (this: UniqueChecks, asked, timeoutMs) {
      await s.client.raw.put(name, 'filler', 'x'.repeat(990));
      return withUniquenessChecks.call(this, asked, timeoutMs);
    };
    const refusal = await put(s, 'anna', user('a'), 'anna').finally(() => {
      UniqueChecks.prototype.withUniquenessChecks = withUniquenessChecks;
    });
    t.is((await read(s, 'filler'))?.length, 990);
    t.like(refusal, { code: 'BUCKET_FULL', happened: 'no' });
    t.is(await read(s, 'anna'), undefined);
  }),
);
