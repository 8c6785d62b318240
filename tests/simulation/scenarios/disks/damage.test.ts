/**
 * Goal: a replica that is discarded, or whose log is damaged, is rebuilt from its leader under a new id, whatever fails
 * meanwhile. No acknowledged write is lost.
 * Method: simulated scenarios (`scenario.ts`).
 */
import test from '#ava';
import type { ReplicaId, ShardId } from '../../../../src/base/index.js';
import { logLines } from '../../../support/wordings.js';
import { hasAllVoters } from '../../checkers/convergence.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';

/** A log short enough to be trimmed would have nothing in its middle. */
const options = { segmentBytes: 64 * 1024 };

const replicaOn = (s: Scenario, node: SimNode, shardId: ShardId = s.shard): ReplicaId | undefined =>
  s.groupOf(node, shardId)?.replicaId;

const isVoter = (s: Scenario, node: SimNode, shardId: ShardId = s.shard): boolean => {
  const leader = s.leaderOf(shardId);
  const replica = replicaOn(s, node, shardId);
  if (leader === undefined || replica === undefined) return false;
  const { voters, outgoing, learners } = s.group(leader, shardId).raft.configuration;
  return voters.includes(replica) && voters.length === s.nodes.length && outgoing.length + learners.length === 0;
};

const untilRebuilt = (s: Scenario, node: SimNode, before: ReplicaId, shardId: ShardId = s.shard): Promise<number> =>
  s.until(
    () => replicaOn(s, node, shardId) !== before && isVoter(s, node, shardId),
    15_000,
    `a new replica on ${node.id} votes`,
  );

/** Stops a node, flips bits at these fractions of its log, and restarts it. */
function damage(node: SimNode, shares: readonly number[]): void {
  node.crash(true);
  for (const share of shares) if (!node.machine.flipBit(share)) throw new Error('the log is empty');
  node.start();
}

for (const whose of ['follower', 'leader'] as const) {
  test(
    `a bit flips in the middle of a ${whose}'s log: rebuilt under another replica id, with equal data`,
    scenario(options, async (t, s) => {
      await s.fill(40, 200);
      const node = whose === 'leader' ? s.leader() : s.follower();
      const before = s.group(node, s.shard).replicaId;
      damage(node, [0.5]);
      const tookMs = await s.put('a', 'while it is rebuilt');
      t.true(tookMs < 1500, `${tookMs} ms`);
      await untilRebuilt(s, node, before);
      t.is(node.host?.status.counters.replicasRebuilt, 1);
      t.is(s.logCount(logLines.replicaUnusable), 1);
    }),
  );
}

test(
  'pitfall 35: a bit flips anywhere in a log of 3 shards: every replica continues or is rebuilt, and nothing is lost',
  scenario({ ...options, shards: 3, seeds: [1] }, async (t, s) => {
    for (const shardId of s.shardIds) await s.fill(8, 200, 'filler', shardId);
    for (let step = 0; step < 12; step++) {
      const node = s.nodes[step % 3] as SimNode;
      damage(node, [(step + 0.5) / 12]);
      for (const shardId of s.shardIds) {
        await s.put(s.keyOf(shardId), `${step}`);
      }
      // Wait for every node, including the leader of the joint configuration: a majority does not survive two losses at
      // once.
      const isWholeAgain = (): boolean => s.nodes.every((one) => hasAllVoters(one));
      await s.until(isWholeAgain, 15_000, 'the cluster is whole again');
    }
    t.true(s.logCount(logLines.replicaStarted) > 0);
  }),
);

test(
  'two damaged shards of one node are both rebuilt, and the third has a leader meanwhile',
  scenario({ ...options, shards: 3 }, async (t, s) => {
    for (const shardId of s.shardIds) await s.fill(15, 200, 'filler', shardId);
    const [node] = s.nodes;
    if (node === undefined) throw new Error('three nodes');
    const before = new Map(s.shardIds.map((shardId) => [shardId, s.group(node, shardId).replicaId]));
    damage(node, [0.3, 0.5, 0.6]);
    await s.until(() => s.logCount(logLines.replicaUnusable) >= 2, 1000, 'damage is found');
    for (const shardId of s.shardIds) await s.put(s.keyOf(shardId), 'meanwhile');
    for (const shardId of s.shardIds) await s.until(() => isVoter(s, node, shardId), 15_000, 'whole again');
    const rebuilt = s.shardIds.filter((shardId) => replicaOn(s, node, shardId) !== before.get(shardId));
    t.true(rebuilt.length >= 2, `rebuilt: ${rebuilt.join(', ')}`);
  }),
);

test(
  'two shards discarded on two of 3 nodes at once are both rebuilt while writes continue',
  scenario({ ...options, shards: 2 }, async (t, s) => {
    const [first, second] = s.shardIds as [ShardId, ShardId];
    for (const shardId of s.shardIds) await s.fill(10, 200, 'filler', shardId);
    const work = s.startWorkload({ keys: 8 });
    await s.runFor(500);
    const [a, b] = [s.leader(first), s.leader(second) === s.leader(first) ? s.follower(second) : s.leader(second)];
    const before = [s.group(a, first).replicaId, s.group(b, second).replicaId] as const;
    a.process?.run(() => a.host?.rebuildReplica(first, 'asked for'));
    b.process?.run(() => b.host?.rebuildReplica(second, 'asked for'));
    await untilRebuilt(s, a, before[0], first);
    await untilRebuilt(s, b, before[1], second);
    t.true(work.counts.ok > 20);
  }),
);

/** The points of a rebuild at which the rebuilding node crashes. Each calls `dies` when it is reached. */
const points: Readonly<Record<string, (s: Scenario, node: SimNode, dies: () => void) => void>> = {
  'after it asked its leader': (s, node, dies) => {
    const stop = s.traffic.dropMatching(({ from, message }) => {
      if (from === node.id && message.subject.includes('.admin.')) {
        stop();
        s.world.schedule(0, dies);
      }
      return false;
    });
  },
  'after the leader took it in': (s, node, dies) => {
    const stop = s.traffic.dropMatching(({ to, message }) => {
      if (to === node.id && message.payload.toString().startsWith('{"member"')) {
        stop();
        s.world.schedule(5, dies);
      }
      return false;
    });
  },
  'after clearing what was there': (s, node, dies) => {
    const wrap = (): void => {
      const { store } = node;
      if (store === undefined) {
        s.world.schedule(0.05, wrap);
        return;
      }
      const clear = store.clearShard.bind(store);
      store.clearShard = async (shardId) => {
        await clear(shardId);
        dies();
        await new Promise(() => {});
      };
    };
    wrap();
  },
  'after beginning the new replica': (s, _node, dies) => s.whenLogged(logLines.replicaStarted, dies),
  'before it was swapped in': (s, _node, dies) => s.whenLogged(logLines.replicaPromoted, dies),
};

for (const [point, arm] of Object.entries(points)) {
  test(
    `a node is rebuilt from damage and dies ${point}: it completes after the restart`,
    scenario(options, async (t, s) => {
      await s.fill(30, 200);
      const node = s.follower();
      const before = s.group(node, s.shard).replicaId;
      let died = 0;
      damage(node, [0.5]);
      arm(s, node, () => {
        died++;
        node.crash(s.world.chance(0.5));
        s.world.schedule(300, () => node.start());
      });
      await s.until(() => died === 1, 10_000, `it dies ${point}`);
      await s.put('a', 'meanwhile');
      await s.until(() => node.isServing, 2000, 'it is there again');
      await untilRebuilt(s, node, before);
      t.is(died, 1);
      await s.put('a', 'after');
    }),
  );
}

test(
  'a rebuild completes after its node has crashed repeatedly, a little later each time',
  scenario(options, async (t, s) => {
    await s.fill(30, 200);
    const node = s.follower();
    const before = s.group(node, s.shard).replicaId;
    damage(node, [0.5]);
    for (let livesMs = 2; livesMs < 2000; livesMs *= 1.6) {
      await s.runFor(livesMs);
      node.crash(s.world.chance(0.5));
      await s.put('a', `${livesMs}`);
      node.start();
    }
    await untilRebuilt(s, node, before);
    t.pass();
  }),
);

test(
  'the leader of 5 replicas dies in the middle of a rebuild: the next leader completes it',
  scenario({ ...options, nodes: 5 }, async (t, s) => {
    await s.fill(30, 200);
    const leader = s.leader();
    const node = s.follower();
    const before = s.group(node, s.shard).replicaId;
    s.whenLogged(logLines.replicaStarted, () => leader.crash(true));
    damage(node, [0.5]);
    await s.until(() => !leader.isUp, 5000, 'the leader dies');
    await untilRebuilt(s, node, before);
    t.false(leader.isUp);
  }),
);

test(
  'the leader of 3 replicas dies during a rebuild: the shard has no leader until it returns, and then the rebuild completes',
  scenario(options, async (t, s) => {
    await s.fill(30, 200);
    const leader = s.leader();
    const node = s.follower();
    const before = s.group(node, s.shard).replicaId;
    s.whenLogged(logLines.replicaStarted, () => leader.crash(true));
    damage(node, [0.5]);
    await s.until(() => !leader.isUp, 5000, 'the leader dies');
    // The damaged replica's data is gone, and the one healthy replica is not a majority.
    await s.runFor(5000);
    t.is(s.leaderOf(s.shard), undefined);
    leader.start();
    await untilRebuilt(s, node, before);
  }),
);
