/**
 * Goal: with `failFast`, calls end at once and truthfully while the store is disconnected, and watches and locks go on.
 * Method: a store with each kind of login on a simulated node, whose connection the test cuts.
 */
import test from '#ava';
import { type RingraftError, systemClock } from '../../../../src/base/index.js';
import { maxSubmittedInBulk } from '../../../../src/client/core/scheduler/bulk-backlog.js';
import { text } from '../../../../src/client/sdk/index.js';
import { bucketKinds, logins, storeScenario } from '../store-scenario.js';

const prefix = 'web.';
const atOnceMs = 5;
const refused = 'UNREACHABLE no';

const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'done',
    ({ code, happened }: RingraftError) => `${code} ${happened}`,
  );

for (const [login, grants] of Object.entries(logins)) {
  const check = (name: string, script: Parameters<typeof storeScenario>[1]): void =>
    test.serial(`${name}: ${login}`, storeScenario({ grants, failFast: true }, script));

  check('a call without a connection fails at once, and is never sent', async (t, s, { store, bus }) => {
    const sharded = store.bucket('sharded', { codec: text });
    const replica = sharded.replica({ prefix });
    await s.wait(replica.ready);
    bus.setConnected(false);
    const calls = [
      ...bucketKinds.flatMap((name) => {
        const bucket = store.bucket(name, { codec: text });
        return [
          bucket.put('web.a', 'refused'),
          bucket.get('web.a'),
          bucket.incr('web.n'),
          bucket.update('web.a', () => 'refused', { initial: '' }),
          bucket.putMany([['web.b', 'refused']]),
          bucket.getMany(['web.a']),
          bucket.scan({ prefix }).next(),
          bucket.count({ prefix }),
        ];
      }),
      sharded.getTogether(['web.a', 'web.b']),
      sharded.transaction().put('web.a', 'refused').run({ requestId: 'id' }),
      store.transact(async (transaction) => transaction.put(sharded, 'web.a', 'refused')),
      sharded.findOne({ age: 1 }),
      sharded.findCount({ age: 1 }),
      sharded.findRank({ age: 1 }, 'web.a'),
      sharded.lock('web.lock'),
      sharded.lease('{web.lease}'),
      replica.fresh(),
      store.ensureBucket('sharded'),
      ...(grants === undefined ? [store.admin.createBucket('refused')] : []),
    ];
    const outcomes = await s.wait(Promise.all(calls.map(outcomeOf)), atOnceMs);
    t.deepEqual(outcomes, Array(calls.length).fill(refused));
    const lateCall = outcomeOf(sharded.put('web.c', 'refused'));
    bus.setConnected(true);
    t.is(await s.wait(lateCall), refused);
    await s.runFor(2000);
    for (const name of bucketKinds) t.is(await s.wait(store.bucket(name).count({ prefix })), 0);
    await s.wait(replica.close());
  });

  check('calls in flight fail with what may have become of them, and keep their order', async (t, s, program) => {
    const { store, bus } = program;
    const bucket = store.bucket('sharded', { codec: text });
    await s.wait(Promise.all([bucket.put('web.a', 'first'), bucket.transaction().put('web.t', 'first').run()]));
    const stragglers: (() => void)[] = [];
    const { requestGate } = bus;
    bus.requestGate = (_payload, forward) => stragglers.push(forward);
    const sent = [
      bucket.put('web.a', 'sent'),
      bucket.transaction().put('web.t', 'sent').run(),
      bucket.get('web.b'),
      bucket.scan({ prefix }).next(),
      bucket.count({ prefix }),
    ];
    await s.runFor(20);
    const outcomes = Promise.all([...sent, bucket.append('web.a', ' waiting')].map(outcomeOf));
    bus.setConnected(false);
    const unknown = 'UNREACHABLE unknown';
    t.deepEqual(await s.wait(outcomes, atOnceMs), [unknown, unknown, refused, refused, refused, refused]);
    bus.requestGate = requestGate;
    bus.setConnected(true);
    bus.sentSubjects.length = 0;
    await s.runFor(2000);
    t.deepEqual(
      bus.sentSubjects.filter((subject) => !subject.endsWith('.map')),
      [],
    );
    await s.wait(Promise.all([bucket.put('web.a', 'last'), bucket.put('web.t', 'last')]));
    for (const forward of stragglers) forward();
    await s.runFor(1000);
    const entries = await s.wait(bucket.getMany(['web.a', 'web.t']));
    t.deepEqual(
      entries.map((entry) => entry?.value),
      ['last', 'last'],
    );
  });

  check('a bulk call fails as a whole, including the keys that it holds back', async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded', { codec: text });
    const pairs = Array.from({ length: 2 * maxSubmittedInBulk + 1 }, (_, at) => [`web.${at}`, ''] as const);
    await s.wait(bucket.get('web.a'));
    bus.setConnected(false);
    const unsent = outcomeOf(bucket.putMany(pairs));
    bus.setConnected(true);
    t.is(await s.wait(unsent), refused);
    t.is(await s.wait(bucket.count({ prefix })), 0);
    const { requestGate } = bus;
    bus.requestGate = () => {};
    const interrupted = outcomeOf(bucket.putMany(pairs));
    await s.runFor(20);
    bus.setConnected(false);
    systemClock.defer(() => {
      bus.requestGate = requestGate;
      bus.setConnected(true);
    });
    t.is(await s.wait(interrupted), 'UNREACHABLE unknown');
    await s.runFor(100);
    t.is(await s.wait(bucket.count({ prefix })), 0);
  });

  check('a move to another server interrupts no call', async (t, s, { store, bus }) => {
    const put = outcomeOf(store.bucket('sharded').put('web.a', 'v'));
    bus.setConnected(false);
    bus.setConnected(true);
    t.is(await s.wait(put), 'done');
  });

  check('watches, holders, waiters and releases outlast a disconnect', async (t, s, { store, bus, timers }) => {
    const bucket = store.bucket('sharded', { codec: text });
    const replica = bucket.replica({ prefix });
    const kept = await s.wait(bucket.lock('web.kept', { ttl: 3000 }));
    const released = await s.wait(bucket.lock('web.released', { ttl: '1h' }));
    const waiter = bucket.lock('web.released', { ttl: '1h' });
    await s.runFor(500);
    bus.setConnected(false);
    const release = released.release();
    await s.wait(s.client.raw.put('sharded', 'web.a', 'missed'));
    await s.runFor(2000);
    bus.setConnected(true);
    await s.wait(Promise.all([release, waiter]));
    await s.until(() => replica.get('web.a')?.value === 'missed', 5000, 'the watch catches up');
    await s.runFor(3000);
    t.true(kept.isHeld);
    bus.setConnected(false);
    await s.wait(store.close());
    for (const call of [bucket.get('web.a'), bucket.count({ prefix })])
      t.is(await s.wait(outcomeOf(call)), 'CLOSED no');
    t.is(timers.leakedTimer, undefined);
  });
}
