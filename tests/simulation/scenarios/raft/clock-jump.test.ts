/**
 * Goal: a jump of one wall clock harms nothing, and a jump of all clocks affects only TTLs.
 * Method: simulated scenarios set the leader's clock hours ahead and back at the most harmful moments.
 */
import test from '#ava';
import { findsMutant } from '../../mutants/finds-mutant.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';
import { startNodeServices } from '../scenario-service.js';
import { programAt, wholeBucketWatch } from '../watches/watch-clients.js';

const hourMs = 3_600_000;

const jump = (node: SimNode, byMs: number): void => {
  node.clockFault.wallOffsetMs += byMs;
};

const counter = async (s: Scenario): Promise<string | undefined> => {
  const found = await s.wait(s.client.raw.get(scenarioBucket, 'counter'));
  return found?.value.toString();
};

const retriesOverJump = (hours: number) =>
  scenario({ timeoutMs: 20_000 }, async (t, s) => {
    const other = s.newClient('c2');
    await s.wait(other.connect());
    await s.wait(s.client.raw.incr(scenarioBucket, 'counter', 1));
    const stopLosing = s.traffic.dropMatching(({ to, lane }) => to === s.client.name && lane === 'client');
    const retried = s.client.raw.incr(scenarioBucket, 'counter', 1);
    await s.runFor(50);
    for (const node of s.nodes) jump(node, hours * hourMs);
    // The shard learns the time only from the writes that it applies.
    for (let n = 0; n < 5; n++) await s.wait(other.put('a', String(n)));
    stopLosing();
    await s.wait(retried);
    t.is(await counter(s), '2', 'the counter after the retry');
    for (const node of s.nodes) jump(node, -hours * hourMs);
    t.is((await s.wait(s.client.raw.incr(scenarioBucket, 'counter', 1))).value, 3);
  });

for (const hours of [1, 24]) {
  test(
    `all clocks jump ${hours} h forward while a client waits for a response: its retry takes effect once`,
    retriesOverJump(hours),
  );
}

test.serial(
  'with the mutant sessions-age-by-stamps, that retry takes effect again',
  findsMutant('sessions-age-by-stamps', /^the counter after the retry - '3'/, retriesOverJump(24)),
);

test(
  'a write retried across leaders whose clocks differ by an hour takes effect once',
  scenario({ timeoutMs: 60_000 }, async (t, s) => {
    const other = s.newClient('c2');
    await s.wait(other.connect());
    jump(s.nodes[1] as SimNode, hourMs);
    const stopLosing = s.traffic.dropMatching(({ to, lane }) => to === s.client.name && lane === 'client');
    const retried = s.client.raw.incr(scenarioBucket, 'counter', 1);
    for (let turn = 0; turn < 6; turn++) {
      const leader = s.leader();
      const [next] = s.followers();
      for (let n = 0; n < 3; n++) await s.wait(other.put('a', `${turn} ${n}`));
      s.isolate([leader.id]);
      await s.until(() => s.leaderOf(s.shard) !== leader && s.leaderOf(s.shard) !== undefined, 10_000, 'a new leader');
      t.truthy(next);
      s.healPartitions();
    }
    stopLosing();
    await s.wait(retried);
    t.is(await counter(s), '1');
  }),
);

for (const byMs of [hourMs, -hourMs]) {
  test(
    `a leader whose clock alone jumps by ${byMs} ms ends no TTL early or late`,
    scenario({}, async (t, s) => {
      const put = (key: string, ttlMs: number) =>
        s.wait(s.client.raw.put(scenarioBucket, key, Buffer.from('v'), { ttlMs }));
      const exists = async (key: string) => (await s.wait(s.client.raw.get(scenarioBucket, key))) !== undefined;
      await put('before', hourMs / 2);
      const leader = s.leader();
      jump(leader, byMs);
      await put('meanwhile', hourMs / 2);
      await put('short', 1000);
      await s.runFor(2500);
      jump(leader, -byMs);
      t.deepEqual([await exists('before'), await exists('meanwhile'), await exists('short')], [true, true, false]);
    }),
  );
}

test(
  'a leader whose clock alone is ahead does not tell a returning watcher that a live key has expired',
  scenario({}, async (t, s) => {
    const catchUp = async (since: string | undefined) => {
      const { id } = s.leader();
      await startNodeServices(s, s.leader());
      const { watcher } = programAt(s, id);
      const reader = watcher.openReader(wholeBucketWatch, since);
      const events: string[] = [];
      for (;;) {
        const page = await s.wait(reader.next());
        events.push(...page.changes.map(({ op, key }) => `${op} ${key}`));
        if (!page.isCaughtUp) continue;
        watcher.close();
        return { events, since: page.since };
      }
    };
    await s.put('a', '1');
    const { since } = await catchUp(undefined);
    await s.wait(s.client.raw.put(scenarioBucket, 'session', Buffer.from('v'), { ttlMs: hourMs / 2 }));
    // After a restart no node has the change in memory, so the watcher is served from the engine.
    await s.runFor(3000);
    for (const node of s.nodes) node.crash(false);
    for (const node of s.nodes) node.start();
    await s.runFor(3000);
    const leader = s.leader();
    jump(leader, hourMs);
    t.deepEqual((await catchUp(since)).events, ['put session']);
    jump(leader, -hourMs);
  }),
);

/**
 * A follower restarts partitioned, with a wrong clock. The other follower is down, and the partition heals during the
 * node's own campaign.
 */
async function leadAfterRestart(s: Scenario, byMs: number): Promise<SimNode> {
  const [node, down] = s.followers() as [SimNode, SimNode];
  await s.runFor(500);
  down.crash(false);
  node.crash(false);
  jump(node, byMs);
  const endCut = s.traffic.dropMatching(({ from, to }) => from === node.id || to === node.id);
  node.start();
  await s.runFor(3000);
  s.traffic.onRaft = ({ from, message }) => {
    if (from === node.id && message.type === 'VoteRequest') endCut();
  };
  await s.until(() => s.leaderOf(s.shard) === node, 10_000, 'the restarted node leads');
  return down;
}

test(
  "a node that starts with its clock ahead uses its voter's clock as soon as it leads",
  scenario({}, async (t, s) => {
    const rightMs = s.leader().host?.clusterClock.wallMs() ?? 0;
    await leadAfterRestart(s, hourMs);
    const leader = s.leader();
    t.true((leader.host?.clusterClock.wallMs() ?? Number.NaN) - rightMs < 60_000);
    jump(leader, -hourMs);
  }),
);

test(
  'a leader that starts with its clock behind and reaches one peer ends no TTL early',
  scenario({}, async (t, s) => {
    const down = await leadAfterRestart(s, -hourMs);
    const leader = s.leader();
    const { raw } = s.client;
    await s.wait(raw.put(scenarioBucket, 'put', 'v', { ttlMs: 60_000 }));
    await s.wait(raw.transact(scenarioBucket, { do: [{ op: 'put', key: 'transacted', value: 'v', ttlMs: 60_000 }] }));
    down.start();
    await s.runFor(3000);
    const found = async () => {
      const values = await s.wait(Promise.all(['put', 'transacted'].map((key) => raw.get(scenarioBucket, key))));
      return values.map((value) => value !== undefined);
    };
    t.deepEqual(await found(), [true, true]);
    await s.runFor(60_000);
    t.deepEqual(await found(), [false, false]);
    jump(leader, hourMs);
  }),
);

/** Acquires the lock for five seconds, unless it is held. */
const lockOn =
  (s: Scenario) =>
  (owner: string): Promise<boolean> =>
    s.wait(
      s.client.raw.put(scenarioBucket, 'lock', Buffer.from(owner), { ifAbsent: true, ttlMs: 5000 }).then(
        () => true,
        () => false,
      ),
    );

test(
  'a lock with a TTL still excludes rivals after all clocks jump an hour ahead and back',
  scenario({}, async (t, s) => {
    const lock = lockOn(s);
    for (const byMs of [hourMs, -hourMs]) {
      for (const node of s.nodes) jump(node, byMs);
      await s.runFor(1100);
      if (byMs > 0) await s.put('a', '1');
    }
    t.true(await lock('one'));
    t.false(await lock('two'), 'it is held');
    const held = await s.wait(s.client.raw.get(scenarioBucket, 'lock'));
    t.is(held?.value.toString(), 'one', 'reads and conditions agree');
    await s.runFor(6000);
    t.is(await s.wait(s.client.raw.get(scenarioBucket, 'lock')), undefined);
    t.true(await lock('three'));
  }),
);

test(
  'a next leader whose clock is 30 s behind keeps a lock, and not much longer than its TTL',
  scenario({}, async (t, s) => {
    const lock = lockOn(s);
    const fast = s.leader();
    jump(fast, 30_000);
    await s.put('a', '1');
    fast.crash(true);
    await s.until(() => s.leaderOf(s.shard) !== undefined && s.leaderOf(s.shard) !== fast, 10_000, 'the next leader');
    t.true(await lock('one'));
    t.false(await lock('two'));
    await s.runFor(36_000);
    t.true(await lock('three'));
  }),
);
