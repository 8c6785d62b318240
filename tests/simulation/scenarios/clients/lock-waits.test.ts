/** Goal: how the wait for a lock ends, and what the store reports meanwhile. Method: a simulated node whose responses are late or lost. */
import test from '#ava';
import { openGate } from '../../calls/client-process.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { SimProcess } from '../../world/sim-process.js';
import { openStore, storeScenario } from '../store-scenario.js';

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

const revokesLeaseGrantedDuringClose = storeScenario({}, async (t, s, { store, bus }) => {
  const other = await openStore(s, new SimProcess('other', s.world, { rate: 1, wallOffsetMs: 0 }), undefined);
  await s.wait(store.bucket('sharded').put('{a}/key', 'value'));
  bus.responseGate = (_, forward) => s.world.schedule(100, forward);
  const grant = t.throwsAsync(store.bucket('sharded').lease('{a}/lease', { ttl: '1h' }), { code: 'CLOSED' });
  await s.runFor(50);
  await s.wait(store.close());
  await grant;
  await t.notThrowsAsync(s.wait(other.store.bucket('sharded').lease('{a}/lease')), 'the name is free');
  await s.wait(other.store.close());
});

test.serial('a store that closes during a grant revokes the lease', revokesLeaseGrantedDuringClose);

test.serial(
  'with the mutant close-skips-clean-up, that lease stays',
  findsMutant('close-skips-clean-up', /^the name is free/, revokesLeaseGrantedDuringClose),
);
