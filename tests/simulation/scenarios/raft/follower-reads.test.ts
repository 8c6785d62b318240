/**
 * Goal: a node serves its own clients' linearizable gets from a follower only where the leader would give the same
 * result, and a term check confirms only a current leader.
 * Method: simulated scenarios with in-process clients. Those that a mutant must break are also run with that mutant.
 */
import test from '#ava';
import { decodeEnvelope } from '../../../../src/protocol/wire/index.js';
import type { MessageType } from '../../../../src/raft/index.js';
import { followerMutants } from '../../mutants/follower-mutants.js';
import type { SimDelivery } from '../../world/network.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { scenarioBucket as bucket } from '../scenario-client.js';
import { startNodeServices } from '../scenario-service.js';

const countOf = (node: SimNode, name: string): number => node.host?.status.counters[name] ?? 0;
const outcomesOn = (node: SimNode) => ({
  served: countOf(node, 'followerReads'),
  redirected: countOf(node, 'followerReadsRedirected'),
});
const isEnvelope = ({ message }: SimDelivery): boolean => message.subject.startsWith('_kv.sim.raft.');
const carries = (delivery: SimDelivery, type: MessageType): boolean =>
  isEnvelope(delivery) &&
  decodeEnvelope(Buffer.from(delivery.message.payload)).items.some(({ message }) => message.type === type);
const isAppend = (delivery: SimDelivery): boolean => carries(delivery, 'AppendRequest');

/** Waits until every replica has the whole log on its disk. */
const replicated = (s: Scenario): Promise<number> =>
  s.until(
    () => s.nodes.every((node) => s.group(node, s.shard).raft.status.persistedIndex === lastIndexOf(s)),
    1000,
    'all replicas have the log',
  );
const lastIndexOf = (s: Scenario): number => s.group(s.leader(), s.shard).raft.lastIndex;

async function readsUnannouncedCommit(s: Scenario): Promise<string | null> {
  const follower = s.follower();
  const near = await s.clientIn(follower);
  await s.put('a', 'old');
  await s.runFor(300);
  // Only the term check can tell the follower of the commit.
  s.traffic.dropMatching((delivery) => delivery.to === follower.id && isEnvelope(delivery) && !isAppend(delivery));
  await s.put('a', 'new');
  await replicated(s);
  return (await s.wait(near.raw.get(bucket, 'a')))?.value.toString() ?? null;
}

test.serial(
  'a follower serves a write whose commit it has not heard of, with one request to the leader',
  scenario({}, async (t, s) => {
    t.is(await readsUnannouncedCommit(s), 'new');
    t.deepEqual(outcomesOn(s.follower()), { served: 1, redirected: 0 });
    t.is(s.traffic.bySubject.get('terms'), 1);
    t.is(countOf(s.leader(), 'gets'), 0);
  }),
);

test.serial('with the mutant follower-read-before-commit, that read is stale', async (t) => {
  t.teardown(followerMutants['follower-read-before-commit']());
  await scenario({}, async (_, s) => void t.is(await readsUnannouncedCommit(s), 'old'))(t);
});

test.serial(
  'the gets of one turn share one term check for each other node, and start no heartbeat round',
  scenario({ shards: 6, seeds: [1], raft: { heartbeatIntervalMs: 150 } }, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    const near = await s.clientIn(node);
    const keys = s.shardIds.flatMap((shard) => [s.keyOf(shard), s.keyOf(shard, 1)]);
    for (const key of keys) await s.put(key, key);
    await s.runFor(500);
    const heartbeats = (): number => s.traffic.byType.get('HeartbeatRequest') ?? 0;
    const before = heartbeats();
    for (let round = 0; round < 10; round++)
      t.deepEqual(await s.wait(Promise.all(keys.map((key) => near.get(key)))), keys);
    t.is(countOf(node, 'termChecks'), 20);
    t.deepEqual(outcomesOn(node), { served: 80, redirected: 0 });
    t.true(heartbeats() - before <= 2 * 6, 'at most one periodic round of each shard');
  }),
);

test.serial(
  'a follower that lacks the entry redirects the get, and then does not ask for a while',
  scenario({}, async (t, s) => {
    const follower = s.follower();
    const near = await s.clientIn(follower);
    await s.put('a', 'old');
    const restore = s.traffic.dropMatching((delivery) => delivery.to === follower.id && isAppend(delivery));
    await s.put('a', 'new');
    for (let read = 0; read < 3; read++) t.is(await s.wait(near.get('a')), 'new');
    t.deepEqual(outcomesOn(follower), { served: 0, redirected: 1 });
    restore();
    await s.runFor(500);
    t.is(await s.wait(near.get('a')), 'new');
    t.deepEqual(outcomesOn(follower), { served: 1, redirected: 1 });
  }),
);

test.serial(
  'a get does not wait for the hung disk of the follower',
  scenario({}, async (t, s) => {
    const follower = s.follower();
    const near = await s.clientIn(follower);
    s.hangDisk(follower, 1500);
    await s.put('a', 'new');
    const startMs = s.world.nowMs;
    t.is(await s.wait(near.get('a')), 'new');
    t.true(s.world.nowMs - startMs < 25);
    t.deepEqual(outcomesOn(follower), { served: 0, redirected: 1 });
  }),
);

/** The old leader keeps an uncommitted entry where the new leader has committed another, and gets no appends. */
async function readsOverOwnEntry(s: Scenario) {
  const old = s.leader();
  const near = await s.clientIn(old);
  await s.put('a', 'kept');
  await s.runFor(300);
  s.isolate([old.id]);
  void near.raw.put(bucket, 'a', 'lost', { timeoutMs: 200 }).catch(() => {});
  await s.until(() => ![undefined, old].includes(s.leaderOf(s.shard)), 5000, 'another leader');
  s.traffic.dropMatching((delivery) => delivery.to === old.id && isAppend(delivery));
  s.healPartitions();
  await s.until(() => s.group(old, s.shard).leaderNode === s.leader().id, 5000, 'the old leader follows');
  await s.runFor(1100);
  const value = (await s.wait(near.raw.get(bucket, 'a')))?.value.toString();
  return { value, ...outcomesOn(old) };
}

test.serial(
  'a follower whose entry at the read index is of another term commits nothing',
  scenario({}, async (t, s) => {
    t.deepEqual(await readsOverOwnEntry(s), { value: 'kept', served: 0, redirected: 1 });
  }),
);

test.serial('with the mutant follower-commits-other-entry, the checks of the simulation fail', async (t) => {
  t.teardown(followerMutants['follower-commits-other-entry']());
  const run = scenario({ seeds: [1] }, async (_, s) => void (await readsOverOwnEntry(s)));
  await t.throwsAsync(run({ ...t, log: () => {} } as never), { message: /commit/ });
});

/** Only the old leader's envelopes are lost, so its term checks reach replicas that have elected another leader. */
async function readsAtDeposedLeader(s: Scenario): Promise<string | undefined> {
  const old = s.leader();
  const near = await s.clientIn(old);
  await s.put('a', 'old');
  await s.runFor(300);
  const [next] = s.followers() as [SimNode];
  const beside = await s.clientIn(next);
  s.traffic.dropMatching(
    (one) => isEnvelope(one) && [one.from, one.to].includes(old.id) && !carries(one, 'TimeoutNow'),
  );
  const { replicaId } = s.group(next, s.shard);
  old.process?.run(() => s.group(old, s.shard).raft.transferLeadership(replicaId, old.process?.clock.nowMs() ?? 0));
  await s.until(() => s.leaderOf(s.shard) === next, 500, 'the transfer');
  await s.wait(beside.put('a', 'new'));
  if (!s.group(old, s.shard).raft.isLeader) throw new Error('the old leader has stepped down too early');
  return (await s.wait(near.raw.get(bucket, 'a')))?.value.toString();
}

test.serial(
  'a deposed leader that has not noticed gets no confirmation',
  scenario({}, async (t, s) => void t.is(await readsAtDeposedLeader(s), 'new')),
);

test.serial('with the mutant any-term-confirms, it serves a stale value', async (t) => {
  t.teardown(followerMutants['any-term-confirms']());
  await scenario({}, async (_, s) => void t.is(await readsAtDeposedLeader(s), 'old'))(t);
});

test.serial(
  "near its expiry a key is read by the leader's clock, whichever way the follower's is wrong",
  scenario({ seeds: [1] }, async (t, s) => {
    const follower = s.follower();
    const near = await s.clientIn(follower);
    const exists = async (): Promise<boolean> => (await s.wait(near.raw.get(bucket, 'a'))) !== undefined;
    await s.wait(s.client.raw.put(bucket, 'a', 'v', { ttlMs: 5000 }));
    const writtenMs = s.world.nowMs;
    await replicated(s);
    t.true(await exists());
    t.deepEqual(outcomesOn(follower), { served: 1, redirected: 0 });
    follower.clockFault.wallOffsetMs = 900;
    await s.runFor(writtenMs + 4500 - s.world.nowMs);
    t.true(await exists());
    follower.clockFault.wallOffsetMs = -900;
    // The expired key stays in the follower's state until the leader's sweep reaches it.
    await s.runFor(writtenMs + 5001 - s.world.nowMs);
    t.false(await exists());
    t.deepEqual(outcomesOn(follower), { served: 1, redirected: 2 });
  }),
);

/** The coordinator is cut off after the decision, so one of the two shards keeps its lock and its old value. */
async function leaveTransactionUnfinished(s: Scenario) {
  const keys = s.shardIds.map((shard) => s.keyOf(shard));
  const node = s.nodes.find((one) => s.shardIds.every((shard) => s.leader(shard) !== one)) as SimNode;
  const near = await s.clientIn(node);
  for (const home of s.nodes) await startNodeServices(s, home);
  const coordinator = s.newClient('c2');
  await s.wait(coordinator.connect());
  for (const key of keys) await s.wait(s.client.raw.put(bucket, key, 'old'));
  const puts = keys.map((key) => ({ op: 'put', key, value: 'new' }) as const);
  await s.wait(coordinator.raw.transact(bucket, { do: puts }).then(() => s.isolate([coordinator.name])));
  await s.runFor(20);
  return { keys, near };
}

async function readsAfterUnfinishedTransaction(s: Scenario): Promise<readonly (string | undefined)[]> {
  const { keys, near } = await leaveTransactionUnfinished(s);
  const found = await s.wait(Promise.all(keys.map((key) => near.raw.get(bucket, key))));
  return found.map((one) => one?.value.toString()).sort();
}

test.serial(
  'a key that a decided transaction still locks is read at the leader',
  scenario({ shards: 2 }, async (t, s) => {
    t.deepEqual(await readsAfterUnfinishedTransaction(s), ['new', 'new']);
  }),
);

test.serial('with the mutant follower-ignores-locks, half of that transaction is missing', async (t) => {
  t.teardown(followerMutants['follower-ignores-locks']());
  await scenario({ shards: 2 }, async (_, s) => {
    t.deepEqual(await readsAfterUnfinishedTransaction(s), ['new', 'old']);
  })(t);
});

test.serial(
  'when term checks are lost, one get is late and the following ones take the ordinary path',
  scenario({}, async (t, s) => {
    await s.put('a', 'v');
    await s.runFor(300);
    s.traffic.dropMatching(({ message }) => message.subject.startsWith('_kv.sim.terms.'));
    for (const node of [s.leader(), s.follower()]) {
      const near = await s.clientIn(node);
      const startMs = s.world.nowMs;
      for (let read = 0; read < 5; read++) t.is(await s.wait(near.get('a')), 'v');
      t.true(s.world.nowMs - startMs < 150, `${s.world.nowMs - startMs} ms`);
      t.true([1, 2].includes(countOf(node, 'termChecksFailed')), 'at most once for each peer');
    }
  }),
);

test.serial(
  'a scan does not wait for a periodic heartbeat to tell a follower of the last commit',
  scenario({ raft: { heartbeatIntervalMs: 150 } }, async (t, s) => {
    // Consecutive scans go to different nodes.
    for (let round = 0; round < 6; round++) {
      await s.put(`k${round}`, 'v');
      await replicated(s);
      const startMs = s.world.nowMs;
      t.is(await s.wait(s.client.raw.count(bucket)), round + 1);
      t.true(s.world.nowMs - startMs < 25, `${s.world.nowMs - startMs} ms`);
    }
  }),
);

/** The values of the bucket as each node scans them. Consecutive scans go to different nodes. */
function scanEverywhere(s: Scenario): Promise<string[]> {
  const scan = async (): Promise<string> => {
    const values: string[] = [];
    for await (const { value } of s.client.raw.scan(bucket)) values.push(value.toString());
    return values.join();
  };
  return s.wait(Promise.all(s.nodes.map(scan)));
}

test.serial(
  'a scan confirms all shards with one term check for each other node, and starts no heartbeat round',
  scenario({ shards: 6, seeds: [1], raft: { heartbeatIntervalMs: 150 } }, async (t, s) => {
    for (const shard of s.shardIds) await s.put(s.keyOf(shard), 'v');
    await s.runFor(500);
    const heartbeats = (): number => s.traffic.byType.get('HeartbeatRequest') ?? 0;
    const before = heartbeats();
    for (let round = 0; round < 9; round++) t.is(await s.wait(s.client.raw.count(bucket)), 6);
    t.is(s.traffic.bySubject.get('terms'), 2 * 9);
    t.is(s.traffic.bySubject.get('readindex'), undefined);
    t.true(heartbeats() - before <= 2 * 7, 'at most one periodic round of each shard');
  }),
);

test.serial(
  'a scan on any node shows all of a decided transaction that still has locks',
  scenario({ shards: 2 }, async (t, s) => {
    await leaveTransactionUnfinished(s);
    t.deepEqual(await scanEverywhere(s), ['new,new', 'new,new', 'new,new']);
  }),
);

test.serial(
  'a scan is not served by a follower that lacks a committed entry',
  scenario({}, async (t, s) => {
    const follower = s.follower();
    await s.put('a', 'old');
    s.traffic.dropMatching((delivery) => delivery.to === follower.id && isAppend(delivery));
    await s.put('a', 'new');
    t.deepEqual(await scanEverywhere(s), ['new', 'new', 'new']);
  }),
);

test.serial(
  'no term check is sent with five replicas, of which two are no quorum',
  scenario({ nodes: 5, seeds: [1] }, async (t, s) => {
    await s.put('a', 'v');
    await s.runFor(300);
    for (const node of s.nodes) t.is(await s.wait((await s.clientIn(node)).get('a')), 'v');
    t.is(s.traffic.bySubject.get('terms'), undefined);
  }),
);
