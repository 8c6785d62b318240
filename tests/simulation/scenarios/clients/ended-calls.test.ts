/**
 * Goal: a watch, scan, count, lock or admin command that has ended holds nothing on a node, sends nothing more and leaves
 * no timer. Method: a store with each kind of login on a simulated node, whose responses the test can drop.
 */

import { getEventListeners } from 'node:events';
import test from '#ava';
import { pause, systemClock } from '../../../../src/base/index.js';
import { bytes } from '../../../../src/client/sdk/index.js';
import { timeLeft } from '../../../../src/protocol/calls/index.js';
import { setReadonly } from '../../../support/patching.js';
import { openGate } from '../../calls/client-process.js';
import type { ClusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';
import { bucketKinds, logins, storeScenario } from '../store-scenario.js';

const prefix = 'web.';
const ttl = '1h';

const longPolls = (s: ClusterScenario) => s.node('n1').services?.running?.watches.waitingCount;
const snapshots = (s: ClusterScenario) => s.node('n1').host?.status.counters.scanSnapshots;

/** Unlike a pending assertion, it does not keep a failed test from ending. */
const codeOf = (call: Promise<unknown>): Promise<unknown> => call.catch(({ code }) => code);

async function listOf(items: AsyncIterable<unknown>): Promise<unknown[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

async function leases(s: ClusterScenario): Promise<number> {
  const { id } = await s.wait(s.client.raw.bucketNamed('sharded'));
  return (await s.wait(s.client.raw.admin.leases('n1', id))).leases.length;
}

for (const [login, grants] of Object.entries(logins)) {
  const check = (name: string, script: Parameters<typeof storeScenario>[1]): void =>
    test.serial(`${name}: ${login}`, storeScenario({ grants }, script));

  check('an ended watch frees its slot in every kind of bucket', async (t, s, { store, bus }) => {
    for (const name of bucketKinds) {
      const control = new AbortController();
      const watched = listOf(store.bucket(name).watch({ key: 'web.a', signal: control.signal }));
      const [first, second] = [1, 2].map(() => store.bucket(name).replica({ prefix }));
      await s.runFor(300);
      t.is(longPolls(s), 2);
      control.abort();
      await s.wait(Promise.all([watched, first?.close()]));
      await s.runFor(300);
      t.is(longPolls(s), 1, 'the other replica still needs the shared request');
      bus.setConnected(false);
      await second?.close();
      bus.setConnected(true);
      await s.until(() => longPolls(s) === 0, 1000, `the long poll of ${name} ends after the reconnect`);
    }
  });

  check('close tells holders, withdraws waiters and leaves no timer', async (t, s, { store, timers }) => {
    const bucket = store.bucket('sharded');
    const holders = await s.wait(
      Promise.all([
        bucket.lock('web.a', { ttl }),
        bucket.elect('web.b', 'me', { ttl }),
        bucket.lease('{web.c}', { ttl }),
      ]),
    );
    const released = await s.wait(bucket.lock('web.d', { ttl }));
    const replica = bucket.replica({ prefix });
    const waiting = [bucket.lock('web.a', { ttl, wait: ttl }), bucket.elect('web.b', 'other', { ttl })];
    await s.runFor(1000);
    const starting = [bucket.lock('web.e', { ttl }), bucket.lease('{web.f}', { ttl })];
    const failures = [...waiting, ...starting].map(codeOf);
    await s.wait(Promise.all([released.release(), store.close()]));
    for (const failure of failures) t.is(await s.wait(failure, 1), 'CLOSED');
    t.is(timers.leakedTimer, undefined);
    t.false(replica.isCurrent);
    for (const { isHeld, signal } of holders) t.deepEqual([isHeld, signal.reason?.code], [false, 'LEASE_OVER']);
    await s.until(() => longPolls(s) === 0, 1000, 'the long polls end');
    t.is(await leases(s), holders.length);
  });

  check('close lets the writes that wait for their key or for the link go first', async (t, s, { store, timers }) => {
    const bucket = store.bucket('sharded');
    const value = 'x'.repeat(15_000);
    const writes = Array.from({ length: 10 }, (_, at) => [bucket.incr('web.n'), bucket.put(`web.${at}`, value)]);
    await s.wait(Promise.allSettled([...writes.flat(), store.close()]));
    t.is((await s.wait(s.client.raw.get('sharded', 'web.n')))?.value.toString(), '10');
    t.is(await s.wait(s.client.raw.count('sharded')), 11);
    t.is(timers.leakedTimer, undefined);
  });

  if (grants !== undefined) {
    check('close lets a bulk write that is gathered for a batch go first', async (t, s, { store }) => {
      const pairs = ['web.a', 'web.b', 'web.c'].map((key) => [key, 'v'] as const);
      await s.wait(Promise.allSettled([store.bucket('sharded').putMany(pairs), store.close()]));
      t.is(await s.wait(s.client.raw.count('sharded')), 3);
    });
  }

  check('close ends the retries of an outage', async (t, s, { store, bus, timers }) => {
    const bucket = store.bucket('sharded');
    bus.dropsResponses = true;
    const calls: Promise<unknown>[] = [
      bucket.lock('web.a'),
      bucket.replica({ prefix }).fresh(),
      bucket.count({ prefix }),
      listOf(bucket.scan({ prefix, snapshot: true })),
      bucket.update('web.a', () => 'v'),
      ...(grants === undefined ? [store.ensureBucket('new')] : []),
    ];
    const failures = calls.map(codeOf);
    await s.runFor(2200);
    await s.wait(store.close());
    t.is(timers.leakedTimer, undefined);
    for (const failure of failures) t.is(await s.wait(failure, 1), 'CLOSED');
  });

  check('a lock that is aborted before its grant is answered leaves no lease', async (t, s, { store, bus }) => {
    const control = new AbortController();
    await s.wait(store.bucket('sharded').get('web.a'));
    bus.dropsResponses = true;
    const failure = codeOf(store.bucket('sharded').lock('web.a', { ttl, signal: control.signal }));
    await s.runFor(100);
    t.is(await leases(s), 1);
    bus.dropsResponses = false;
    control.abort();
    t.is(await s.wait(failure), 'CLOSED');
    await s.runFor(2000);
    t.is(await leases(s), 0);
  });

  check('no call starts while close withdraws a waiter', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    await s.wait(bucket.lock('web.a', { ttl }));
    const waiter = codeOf(bucket.lock('web.a', { ttl }));
    await s.runFor(1000);
    bus.bytesPerMs = 5;
    void codeOf(bucket.put('web.b', 'v'));
    const queued = bucket.get('web.b');
    const closed = store.close();
    const calls: Promise<unknown>[] = [
      queued,
      bucket.put('web.c', 'v'),
      bucket.putMany([['web.d', 'v']]),
      bucket.transaction().put('web.e', 'v').run(),
      bucket.lease('{web.f}'),
      bucket.count({ prefix }),
      bucket.findCount({ age: 1 }, { prefix }),
      bucket.replica({ prefix }).fresh(),
      ...(grants === undefined ? [store.admin.removeBucket('ordered')] : []),
    ];
    const outcomes = Promise.all(calls.map((call) => call.catch(({ code, happened }) => `${code} ${happened}`)));
    t.deepEqual(await s.wait(outcomes, 1), Array(calls.length).fill('CLOSED no'));
    await s.wait(Promise.all([closed, waiter]));
    t.is(await leases(s), 1);
  });

  check('a grant that timed out is revoked, and an older lease of its name is not', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    await s.wait(s.client.raw.grant('sharded', '{web.other}', 3_600_000));
    await s.wait(bucket.get('web.a'));
    bus.dropsResponses = true;
    const failures = ['{web.own}', '{web.other}'].map((name) => codeOf(bucket.lease(name, { ttl })));
    await s.runFor(100);
    t.is(await leases(s), 2);
    t.deepEqual(await s.wait(Promise.all(failures)), ['TIMEOUT', 'TIMEOUT']);
    bus.dropsResponses = false;
    await s.runFor(5000);
    t.is(await leases(s), 1);
    t.truthy(await s.wait(s.client.raw.lease('sharded', '{web.other}')));
  });

  check('scans, counts, watches and waiters share one listener of their signal', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    const control = new AbortController();
    const { signal } = control;
    const options = { prefix, signal };
    await s.wait(Promise.all([listOf(bucket.scan(options)), bucket.count(options)]));
    t.is(getEventListeners(signal, 'abort').length, 0);
    bus.dropsResponses = true;
    const calls = [1, 2].flatMap((): Promise<unknown>[] => [
      listOf(bucket.scan(options)),
      listOf(bucket.find({ age: 1 }, options)),
      listOf(bucket.watch(options)),
      bucket.count(options),
      bucket.replica({ prefix }).fresh({ signal }),
      bucket.lock('web.a', { signal }),
    ]);
    const ended = Promise.allSettled(calls);
    await s.runFor(10);
    t.is(getEventListeners(signal, 'abort').length, 1);
    control.abort();
    await s.wait(ended, 1);
    t.is(getEventListeners(signal, 'abort').length, 0);
  });

  check('renewals do not wait for stuck calls on their keys', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    const lease = await s.wait(bucket.lease('{web.a}', { ttl: 2000 }));
    const leader = await s.wait(bucket.elect('web.b', 'me', { ttl: 2000 }));
    bus.lostText = 'stuck';
    await s.wait(Promise.allSettled([bucket.put(lease.name, 'stuck'), leader.proclaim('stuck')]));
    t.deepEqual([lease.isHeld, leader.isHeld], [true, true]);
  });

  check('a snapshot is released however its scan ends', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    for (let at = 0; at < 12; at++) await s.wait(bucket.put(prefix + at, Buffer.alloc(12_000, 'v')));
    const control = new AbortController();
    await s.wait(bucket.scan({ prefix, snapshot: true, signal: control.signal }).next());
    t.is(snapshots(s), 1);
    control.abort();
    await s.until(() => snapshots(s) === 0, 500, 'an abort between two items releases the snapshot');
    bus.dropsResponses = true;
    for (const end of [() => s.runFor(1500), () => s.wait(store.close())]) {
      await s.runFor(1000);
      const failure = codeOf(bucket.scan({ prefix, snapshot: true, timeout: 1000 }).next());
      await s.runFor(200);
      t.is(snapshots(s), 1);
      await end();
      await s.wait(failure);
      await s.until(() => snapshots(s) === 0, 500, 'a snapshot whose id never arrived is released');
    }
  });

  check('aborted reads and admin commands are not sent again', async (t, s, { store, bus }) => {
    await s.manage({ op: 'createIndex', name: 'sharded', index: 'age', on: '$.age' });
    const bucket = store.bucket('sharded');
    await s.wait(bucket.findCount({ age: 1 }, { prefix }));
    const control = new AbortController();
    const { signal } = control;
    const options = { prefix, signal };
    bus.dropsResponses = true;
    const calls = Promise.allSettled([
      listOf(bucket.scan(options)),
      listOf(bucket.find({ age: 1 }, options)),
      bucket.count(options),
      bucket.findCount({ age: 1 }, options),
      bucket.findRank({ age: 1 }, 'web.a', options),
      grants ?? store.admin.createIndex('sharded', 'id', '$.id', { unique: true, signal }),
    ]);
    await s.runFor(10);
    control.abort();
    await s.wait(calls);
    bus.sentSubjects.length = 0;
    bus.dropsResponses = false;
    await s.runFor(6000);
    t.deepEqual(
      bus.sentSubjects.filter((subject) => /\.(scan|find|manager|node)\b/.test(subject)),
      [],
    );
  });

  check('reads of ranges capture their arguments at the call', async (t, s, { store }) => {
    await s.manage({ op: 'createIndex', name: 'sharded', index: 'age', on: '$.age' });
    await s.wait(store.bucket('sharded').put('web.a', '{"age":1}'));
    const bucket = store.bucket('sharded', { keys: bytes });
    const range = { prefix: Buffer.from(prefix) };
    const options = { ...range, filter: ['web.*'], limit: 1 };
    const [where, key] = [{ age: { lt: 2 } }, Buffer.from('web.a')];
    const lists: AsyncIterable<unknown>[] = [bucket.scan(options), bucket.keys(options), bucket.find(where, range)];
    const numbers = Promise.all([
      bucket.count(range),
      bucket.findCount(where, range),
      bucket.findRank(where, key, range),
    ]);
    const watch = bucket.watch(range);
    for (const buffer of [range.prefix, key]) buffer.fill('x');
    options.filter[0] = 'web.b';
    options.limit = 0;
    where.age.lt = 0;
    t.deepEqual(await s.wait(numbers), [1, 1, 0]);
    for (const list of lists) t.is((await s.wait(listOf(list))).length, 1);
    t.like(await s.wait(watch.next()), { value: { type: 'put' } });
  });

  if (grants === undefined) continue;
  check('a node stops a count whose caller has given up', async (t, s, { store }) => {
    let running = 0;
    const findCount = async (_bucket: string, _where: object, options: { [timeLeft]: () => number }) => {
      for (running++; options[timeLeft]() > 0;) await pause(systemClock, 50);
      return running--;
    };
    setReadonly(await startNodeServices(s, s.node('n1')), 'findCount', findCount);
    const failure = codeOf(store.bucket('sharded').findCount({ age: 1 }, { prefix, timeout: 3000 }));
    await s.until(() => running > 0, 1000, 'the count begins');
    t.is(await s.wait(failure), 'TIMEOUT');
    await s.until(() => running === 0, 500, 'the count ends');
  });
}

test.serial(
  'a direct scan does not repeat a request that is late only because the link is slow',
  storeScenario({}, async (t, s, { store, bus }) => {
    bus.bytesPerMs = 0.05;
    t.is(await s.wait(codeOf(store.bucket('sharded').count())), 0);
    t.is(bus.sentSubjects.filter((subject) => subject.includes('.scan.')).length, 1);
  }),
);

test.serial(
  'a putMany without a connection does not take one timeout for each window of bytes',
  storeScenario({ grants: logins['an application'] }, async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    await s.wait(bucket.put('k', 'v'));
    bus.setConnected(false);
    const startMs = s.world.nowMs;
    const pairs = Array.from({ length: 200 }, (_, at) => [`k${at}`, Buffer.alloc(10_000)] as const);
    const error = await s.wait(t.throwsAsync(bucket.putMany(pairs, { timeout: 200 })));
    t.like(error, { code: 'UNREACHABLE', happened: 'no' });
    t.true(s.world.nowMs - startMs < 600, `${s.world.nowMs - startMs} ms`);
  }),
);

test.serial(
  "a transaction is not sent if its login's prefixes are learned just after its deadline",
  storeScenario({ grants: logins['an application'] }, async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    const timeout = 503;
    const deadlineMs = s.world.nowMs + timeout;
    // The response comes before the client's next sweep finds the call overdue.
    bus.responseGate = (_, forward) => s.world.schedule(deadlineMs + 1 - s.world.nowMs, forward);
    const transaction = store.transact(async (writes) => writes.put(bucket, 'late', 'value'), {
      requestId: 'id',
      timeout,
    });
    await t.throwsAsync(s.wait(transaction), { code: 'TIMEOUT' });
    bus.responseGate = openGate;
    await s.runFor(100);
    t.is(await s.wait(bucket.get('late')), undefined);
  }),
);
