/**
 * Goal: a write that cannot be resent is applied once if it is slow, and holds up no later call on its key if it is lost.
 * Method: a program increments leaderless counters, which have no sessions, while its link is slow or breaks.
 */
import test from '#ava';
import { openGate } from '../../calls/client-process.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { storeScenario } from '../store-scenario.js';

/** The login is limited to keys, so a get between two increments puts them into separate messages. */
const goesOnAfterLostIncrement = storeScenario({ grants: ['carts.web.>'] }, async (t, s, { store, bus }) => {
  await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'counter' });
  const carts = store.bucket('carts');
  const burst = (by: number) =>
    Promise.allSettled([
      carts.incr('web.items'),
      carts.incr('web.items', by),
      carts.get('web.items'),
      carts.incr('web.items'),
    ]);
  await s.wait(burst(1));
  bus.lostText = '7654321';
  const outcomes = burst(7654321);
  await s.runFor(50);
  bus.setConnected(false);
  await s.runFor(50);
  bus.setConnected(true);
  const [, increment, , lastIncrement] = await s.wait(outcomes);
  t.like(increment, { reason: { happened: 'unknown' } });
  t.is(lastIncrement.status, 'fulfilled', 'the last increment is sent');
});

test.serial('an increment that is lost with the connection lets a later one go', goesOnAfterLostIncrement);

test.serial(
  'with the mutant lost-write-blocks-key, the later increment times out',
  findsMutant('lost-write-blocks-key', /^the last increment is sent/, goesOnAfterLostIncrement),
);

const countsSlowBatchOnce = storeScenario({ grants: ['carts'] }, async (t, s, { store, bus }) => {
  await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'counter' });
  const carts = store.bucket('carts');
  const keys = Array.from({ length: 40 }, (_, index) => `cart${index}`);
  const incrementAll = () => s.wait(Promise.allSettled(keys.map((key) => carts.incr(key))));
  // The client learns the bucket's kind, and that the node takes batches.
  await incrementAll();
  await incrementAll();
  bus.responseGate = (_, forward) => s.world.schedule(200, forward);
  await incrementAll();
  bus.responseGate = openGate;
  const totals = await s.wait(Promise.all(keys.map(async (key) => (await carts.incr(key)).value)));
  t.deepEqual([...new Set(totals)], [4], 'each increment counts once');
});

test.serial('a batch of increments whose response is late is not sent again', countsSlowBatchOnce);

test.serial(
  'with the mutant silent-batch-sent-again, those increments count twice',
  findsMutant('silent-batch-sent-again', /^each increment counts once/, countsSlowBatchOnce),
);
