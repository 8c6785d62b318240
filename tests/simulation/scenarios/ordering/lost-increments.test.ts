/**
 * Goal: a write that cannot be resent does not hold up the later calls on its key once it is lost.
 * Method: a program increments a leaderless counter, which has no sessions, and loses its connection. Its login is limited
 * to keys, so a get between two increments puts them into separate messages.
 */
import test from '#ava';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { storeScenario } from '../store-scenario.js';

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
