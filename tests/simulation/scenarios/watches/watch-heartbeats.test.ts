/** Goal: a replica that gets no heartbeats, as between NATS accounts, is current. Method: a simulated node. */
import test from '#ava';
import { logins, storeScenario } from '../store-scenario.js';

test.serial(
  'a replica stays current once its client has found that no heartbeats arrive',
  storeScenario({ grants: logins['an application'] }, async (t, s, { store, bus }) => {
    bus.responseGate = (payload, forward) => payload.includes('"waiting":') || forward();
    const replica = store.bucket('sharded').replica();
    await s.runFor(3500);
    for (let ms = 0; ms < 15_000; ms += 100) {
      t.true(replica.isCurrent, `after ${ms} ms`);
      await s.runFor(100);
    }
  }),
);
