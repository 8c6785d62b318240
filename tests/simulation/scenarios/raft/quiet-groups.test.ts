/**
 * Goal: an idle Raft group goes quiet and costs nothing, and wakes when it is needed, whatever happened meanwhile.
 * Method: simulated scenarios (`scenario.ts`), with three replicas by default.
 */
import test from '#ava';
import type { ShardId } from '../../../../src/base/index.js';
import { Quiescence } from '../../../../src/raft/quiescence.js';
import { undoable } from '../../../support/patching.js';
import { type Scenario, scenario } from '../scenario.js';

const options = { raft: { quiesceAfterMs: 300 } };

const isQuiet = (s: Scenario, shardId: ShardId): boolean =>
  s.nodes.filter((node) => s.groupOf(node, shardId)?.raft.isQuiescent).length === 3;

const untilQuiet = (s: Scenario): Promise<number> =>
  s.until(() => s.shardIds.every((shardId) => isQuiet(s, shardId)), 5000, 'every group goes quiet');

test(
  'idle groups of 4 shards exchange only keepalives: no Raft message in 5 s',
  scenario({ ...options, shards: 4 }, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    await s.runFor(100);
    const before = {
      messages: s.traffic.raftMessages,
      keepalives: s.traffic.keepalives,
      terms: s.checks.electionCount,
    };
    await s.runFor(5000);
    t.is(s.traffic.raftMessages - before.messages, 0);
    t.is(s.checks.electionCount - before.terms, 0);
    const keepalives = s.traffic.keepalives - before.keepalives;
    // Six links, each with at most one envelope per two heartbeat intervals, and enough of them to detect a dead peer.
    t.true(keepalives <= 6 * 55 && keepalives >= 6 * 25, `${keepalives} keepalives`);
  }),
);

test(
  'a follower of a quiet group that was briefly unreachable can take over leadership, and the group goes quiet',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    const leader = s.leader();
    const follower = s.follower();
    s.network.cutLink(leader.id, follower.id, 0);
    await s.runFor(300);
    s.healPartitions();
    await s.runFor(3000);
    t.true(isQuiet(s, s.shard));
    const progress = s.group(leader, s.shard).raft.progressOf(s.group(follower, s.shard).replicaId);
    t.is(progress?.state, 'replicate');
  }),
);

test(
  'a quiet group takes a write at once, without an election',
  scenario(options, async (t, s) => {
    await untilQuiet(s);
    const elections = s.checks.electionCount;
    const tookMs = await s.put('a', '1');
    t.true(tookMs < 20, `${tookMs} ms`);
    t.is(s.checks.electionCount, elections);
    t.true((await untilQuiet(s)) > 0, 'and goes quiet again');
  }),
);

test(
  'a group that is only read goes quiet, and its reads take no Raft message',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    const readFor = async (ms: number): Promise<void> => {
      for (const endMs = s.world.nowMs + ms; s.world.nowMs < endMs; await s.runFor(20)) t.is(await s.get('a'), '1');
    };
    await readFor(600);
    const { raftMessages } = s.traffic;
    await readFor(600);
    t.true(isQuiet(s, s.shard));
    t.is(s.traffic.raftMessages, raftMessages);
  }),
);

test(
  'a read with a maximum staleness wakes a quiet group, so that its followers can serve the next',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    await s.wait(s.client.lookUp('a', { consistency: 'one', maxStalenessMs: 500 }));
    await s.runFor(250);
    const follower = s.follower();
    t.not(s.group(follower, s.shard).raft.maxStalenessMs(follower.process?.clock.nowMs() ?? 0), undefined);
  }),
);

test(
  'the frozen leader of quiet groups is replaced within two election timeouts, like that of any group',
  scenario({ ...options, shards: 6 }, async (t, s) => {
    await untilQuiet(s);
    const old = s.leader();
    old.process?.pause();
    const isReplaced = (shardId: ShardId): boolean => ![undefined, old].includes(s.leaderOf(shardId));
    t.true((await s.until(() => s.shardIds.every(isReplaced), 2050, 'new leaders')) > 850);
    old.process?.resume();
  }),
);

test(
  'the leader of a quiet group that can send but not receive steps down within two election timeouts',
  scenario(options, async (t, s) => {
    await untilQuiet(s);
    const old = s.leader();
    for (const { id } of s.followers()) s.network.cutLink(id, old.id, Number.POSITIVE_INFINITY);
    t.true((await s.until(() => !s.group(old, s.shard).raft.isLeader, 2100, 'it steps down')) > 1000);
    s.healPartitions();
  }),
);

test(
  'the leader of a group that is only read turns from a follower that has become slow to the other',
  scenario({ ...options, seeds: [1] }, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    // The responses to the last round choose the partner.
    await s.runFor(50);
    const group = s.group(s.leader(), s.shard);
    const slowNode = group.nodes.get(group.raft.readPartner);
    s.network.distanceMs = (from) => (from === slowNode ? 20 : 0);
    for (let count = 0; count <= 500; count++) await s.get('a');
    const startMs = s.world.nowMs;
    t.is(await s.get('a'), '1');
    t.true(s.world.nowMs - startMs < 20);
  }),
);

test(
  'a quiet group answers a linearizable read at once, without an election',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    const elections = s.checks.electionCount;
    t.is(await s.get('a'), '1');
    t.is(s.checks.electionCount, elections);
  }),
);

test(
  'the first lease read after a quiet period contacts a quorum, and the next does not',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    const { raft } = s.group(s.leader(), s.shard);
    t.false(raft.isLeaseValid(s.leader().process?.clock.nowMs() ?? 0), 'a quiet group has no lease');
    const answers = s.traffic.byType.get('HeartbeatResponse') ?? 0;
    t.is(await s.get('a', 'lease'), '1');
    t.true((s.traffic.byType.get('HeartbeatResponse') ?? 0) > answers);
    await s.runFor(5);
    t.true(raft.isLeaseValid(s.leader().process?.clock.nowMs() ?? 0));
  }),
);

for (const consistency of ['lease', 'linearizable'] as const) {
  test(
    `a quiet group's leader partitioned from both followers serves no stale ${consistency} read`,
    scenario(options, async (t, s) => {
      await s.put('a', 'old');
      await untilQuiet(s);
      const old = s.leader();
      const beside = s.newClient('c2');
      await s.wait(beside.connect());
      s.partition([old.id, 'c2'], [...s.followers().map(({ id }) => id), 'c1']);
      const read = beside.get('a', consistency, 1500);
      read.catch(() => {});
      await s.put('a', 'new');
      await t.throwsAsync(s.wait(read));
      t.not(s.leader(), old);
    }),
  );
}

for (const [fault, power] of [
  ['process dies', false],
  ['machine loses power', true],
] as const) {
  test(
    `the ${fault} of a quiet group's leader: a new leader within 600 ms, without any request`,
    scenario(options, async (t, s) => {
      await s.put('a', '1');
      await untilQuiet(s);
      const old = s.leader();
      old.crash(power);
      const tookMs = await s.until(() => ![undefined, old].includes(s.leaderOf(s.shard)), 600, 'a new leader');
      t.true(tookMs > 0);
      t.is(await s.get('a'), '1');
    }),
  );
}

test(
  "a quiet group's leader replica is discarded while its node runs: another replica leads and rebuilds it",
  scenario({ ...options, shards: 2 }, async (t, s) => {
    await s.put(s.keyOf(s.shard), '1');
    await untilQuiet(s);
    const node = s.leader();
    const before = s.group(node, s.shard).replicaId;
    node.process?.run(() => node.host?.rebuildReplica(s.shard, 'asked for'));
    await s.until(() => ![undefined, node].includes(s.leaderOf(s.shard)), 2000, 'another leader');
    await s.put(s.keyOf(s.shard), '2');
    await s.until(() => s.groupOf(node, s.shard)?.raft.appliedIndex !== undefined, 5000, 'a new replica');
    t.not(s.group(node, s.shard).replicaId, before);
  }),
);

test(
  'a restarted follower rejoins its quiet group, which keeps its leader and goes quiet again',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    const leader = s.leader();
    const elections = s.checks.electionCount;
    const follower = s.follower();
    follower.crash(true);
    await s.runFor(3000);
    follower.start();
    await s.until(() => follower.isServing, 1000, 'it serves');
    await untilQuiet(s);
    t.is(s.leader(), leader);
    t.is(s.checks.electionCount, elections);
    t.is(s.group(follower, s.shard).raft.appliedIndex, s.group(leader, s.shard).raft.appliedIndex);
  }),
);

test(
  'a quiet group elects a leader and serves again after all its nodes restart at once',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    for (const node of s.nodes) node.crash(true);
    for (const node of s.nodes) node.start();
    t.is(await s.get('a'), '1');
    await untilQuiet(s);
  }),
);

test(
  "a quiet group's leader partitioned from one of two followers keeps leading, before and after NATS notices",
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    const leader = s.leader();
    const elections = s.checks.electionCount;
    s.partition([leader.id], [s.follower().id], 2000);
    await s.runFor(10_000);
    t.is(s.leader(), leader);
    t.is(s.checks.electionCount, elections);
    await s.put('a', '2');
    s.healPartitions();
    await s.until(() => isQuiet(s, s.shard), 5000, 'all three go quiet again');
    t.is(s.leader(), leader);
  }),
);

test(
  'a quiet node is paused for 5 s, as by SIGSTOP: a paused follower does no harm, a paused leader is replaced',
  scenario(options, async (t, s) => {
    await s.put('a', '1');
    await untilQuiet(s);
    const leader = s.leader();
    const follower = s.follower();
    follower.process?.pause();
    await s.runFor(5000);
    await s.put('a', '2');
    t.is(s.leader(), leader);
    follower.process?.resume();
    await untilQuiet(s);
    leader.process?.pause();
    await s.put('a', '3');
    leader.process?.resume();
    t.is(await s.get('a', 'lease'), '3');
  }),
);

/** Each node has more than four neighbors, so the keepalives are further apart than the vote hold. */
const sparse = {
  nodes: 7,
  replicas: 3,
  shards: 21,
  raft: { ...options.raft, voteHoldMs: 150, leaseMs: 110 },
  seeds: [1],
};

async function untilSparse(s: Scenario): Promise<void> {
  await untilQuiet(s);
  await s.runFor(1100);
}

test(
  'nodes with many neighbors send each four keepalives a second, and a dead leader is still replaced within 400 ms',
  scenario(sparse, async (t, s) => {
    await untilSparse(s);
    const { keepalives } = s.traffic;
    await s.runFor(1000);
    t.is(s.traffic.keepalives - keepalives, 7 * 6 * 4);
    const old = s.leader();
    old.crash(false);
    const isReplaced = (shardId: ShardId): boolean => ![undefined, old].includes(s.leaderOf(shardId));
    await s.until(() => s.shardIds.every(isReplaced), 400, 'new leaders');
  }),
);

/** Only the follower gets "no responders", so the leader does not wake by itself. */
async function electionsAfterCut(s: Scenario): Promise<number> {
  await untilSparse(s);
  const elections = s.checks.electionCount;
  const cutOff = s.followers().find((node) => s.groupOf(node, s.shard) !== undefined);
  s.network.cutLink(cutOff?.id as string, s.leader().id, 0);
  await s.runFor(900);
  return s.checks.electionCount - elections;
}

test(
  'with few keepalives, a follower that NATS cuts off from its leader does not depose it',
  scenario(sparse, async (t, s) => void t.is(await electionsAfterCut(s), 0)),
);

test.serial('with a mutant whose quiet follower does not wake its leader, it does', async (t) => {
  const mutate = (): void => {
    Quiescence.prototype.admits = function (this: Quiescence, { type }, leaderContactMs) {
      if (type !== 'HeartbeatResponse') this.wake(leaderContactMs);
      return true;
    };
  };
  t.teardown(undoable([Quiescence], mutate));
  await scenario(sparse, async (_, s) => void t.true((await electionsAfterCut(s)) > 0))(t);
});
