/**
 * Goal: a lease that is renewed in time stays, and an unrenewed one expires soon, whatever happens to its leader.
 * Method: simulated scenarios.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { type Scenario, scenario } from '../scenario.js';
import { scenarioBucket as bucket } from '../scenario-client.js';

const name = '{jobs}/holder';
const key = '{jobs}/place';
const ttlMs = 3000;

async function hold(s: Scenario): Promise<number> {
  const { revision } = await s.wait(s.client.raw.grant(bucket, name, ttlMs));
  await s.wait(s.client.raw.put(bucket, key, 'mine', { lease: name, leaseRevision: revision }));
  return revision;
}

const exists = async (s: Scenario): Promise<boolean> =>
  (await s.wait(s.client.raw.get(bucket, key, { consistency: 'linearizable' }))) !== undefined;

async function renewFor(s: Scenario, ms: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += 500) {
    await s.runFor(500);
    await s.wait(s.client.raw.renew(bucket, name));
  }
}

test(
  'a lease survives successive leader crashes while it is renewed, and expires afterwards',
  scenario({ seeds: [1, 2, 3], timeoutMs: 10_000 }, async (t, s) => {
    await hold(s);
    for (let round = 0; round < 3; round++) {
      const leader = s.leader();
      leader.crash(true);
      await renewFor(s, 4000);
      leader.start();
      t.true(await exists(s));
    }
    await s.runFor(ttlMs + 1500);
    t.false(await exists(s));
    const error = await s.wait(s.client.raw.renew(bucket, name).catch((cause: unknown) => cause));
    t.true(isRingraftError(error, 'LEASE_OVER'), String(error));
  }),
);

test(
  'a lease whose holder dies with its leader ends one TTL after the election at the latest',
  scenario({ seeds: [1, 2, 3], timeoutMs: 10_000 }, async (t, s) => {
    await hold(s);
    s.leader().crash(true);
    // The read is answered by the new leader.
    t.true(await exists(s));
    await s.runFor(ttlMs + 1500);
    t.false(await exists(s));
  }),
);

test(
  'a partitioned leader neither renews nor expires a lease',
  scenario({ seeds: [1, 2], timeoutMs: 10_000 }, async (t, s) => {
    await hold(s);
    const old = s.leader();
    s.isolate([old.id]);
    await renewFor(s, 8000);
    s.healPartitions();
    await renewFor(s, 1000);
    t.true(await exists(s));
  }),
);

test(
  'the clock of the leader jumps by hours, and the leader sleeps for longer than the lease lasts',
  scenario({ seeds: [1, 2], timeoutMs: 10_000 }, async (t, s) => {
    await hold(s);
    for (const hours of [5, -10, 5]) {
      s.leader().clockFault.wallOffsetMs += hours * 3_600_000;
      await renewFor(s, 1000);
    }
    t.true(await exists(s));
    t.is((await s.wait(s.client.raw.revoke(bucket, name))).found, true);
    t.false(await exists(s));
  }),
);

test(
  'after a restart of all nodes a lease gets its full TTL again, and then expires',
  scenario({ seeds: [1, 2], timeoutMs: 10_000 }, async (t, s) => {
    await hold(s);
    for (const node of s.nodes) node.crash(true);
    await s.runFor(5000);
    for (const node of s.nodes) node.start();
    t.true(await exists(s));
    await s.runFor(ttlMs + 1500);
    t.false(await exists(s));
  }),
);
