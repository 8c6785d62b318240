/** Goal: how the wait for a lock ends, and what the store reports meanwhile. Method: a simulated node whose responses are late or lost. */
import test from '#ava';
import { openGate } from '../../calls/client-process.js';
import { storeScenario } from '../store-scenario.js';

test.serial(
  'a free lock is acquired with a short wait although a step is slow',
  storeScenario({}, async (t, s, { store, bus }) => {
    bus.responseGate = (_, forward) => s.world.schedule(1200, forward);
    const lock = store.bucket('sharded').lock('a', { wait: 100 });
    s.world.schedule(1100, () => {
      bus.responseGate = openGate;
    });
    t.true((await s.wait(lock)).isHeld);
  }),
);

test.serial(
  'a program that exits when its wait ends leaves no ticket',
  storeScenario({}, async (t, s, { store, bus }) => {
    const bucket = store.bucket('sharded');
    await s.wait(bucket.lock('a'));
    const keyCount = await s.wait(bucket.count());
    const exit = (): void => {
      bus.lostText = '{a}';
    };
    await s.wait(bucket.lock('a', { wait: 500 }).catch(exit));
    await s.runFor(100);
    t.is(await s.wait(bucket.count()), keyCount);
    bus.lostText = undefined;
  }),
);

test.serial(
  'the lost lease of a holder is reported, and that of a waiter is not',
  storeScenario({}, async (t, s, { store, bus }) => {
    const codes: string[] = [];
    store.on('error', ({ code }) => codes.push(code));
    const lock = () => store.bucket('sharded').lock('a', { ttl: '1s' });
    await s.wait(lock());
    const waiter = lock();
    await s.runFor(200);
    bus.dropsResponses = true;
    await s.runFor(1200);
    bus.dropsResponses = false;
    await s.wait(waiter);
    t.deepEqual(codes, ['LEASE_OVER']);
  }),
);
