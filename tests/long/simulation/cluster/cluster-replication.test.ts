/**
 * Goal: the replication factor rises and falls under load, and no operation fails.
 * Method: simulated scenarios (`cluster-scenario.ts`), and seeds of `cluster-simulation.ts` in which it changes amid
 * faults.
 */
import test from '#ava';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { allShards } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';

async function resize(s: ClusterScenario, replication: number): Promise<void> {
  await s.manage({ op: 'settings', set: { replication } });
  await s.until(() => isResized(s, replication), 120_000, `every shard has ${replication} replicas`);
}

const isResized = (s: ClusterScenario, replication: number): boolean =>
  s.movingShards().length === 0 && allShards(s.map).every(({ replicas }) => replicas.length === replication);

/** The number of voters in each group, according to its leader. */
const voterCounts = (s: ClusterScenario): readonly number[] =>
  s.cluster.nodes.flatMap(({ host }) =>
    [...(host?.replicas() ?? [])].flatMap(({ raft }) => (raft.isLeader ? [raft.configuration.voters.length] : [])),
  );

test(
  'the replication factor changes between any two values under load, and no operation fails',
  clusterScenario({ founders: 5, shards: 4, management: { maxMoves: 2, rebalance: false } }, async (t, s) => {
    await s.start();
    await s.fill();
    const load = s.startWorkload();
    for (const replication of [5, 3, 1, 5, 1, 3]) {
      const before = load.counts.ok;
      await resize(s, replication);
      t.deepEqual([...new Set(voterCounts(s))], [replication]);
      t.true(load.counts.ok > before);
    }
    t.like(load.counts, { failed: 0, unknown: 0 });
    await s.expectFilled(t);
  }),
);

test(
  'a lone replica serves quorum reads while a new one cannot be reached, and gets two others at once',
  clusterScenario({ founders: 3, shards: 1, replication: 1, management: { downAfterMs: 60_000 } }, async (t, s) => {
    await s.start();
    await s.fill();
    const held = allShards(s.map).flatMap(replicaNodesOf);
    const away = s.cluster.founders.filter(({ id }) => !held.includes(id));
    for (const node of away) node.crash(false);
    const load = s.startWorkload({ quorumShare: 1, leaseShare: 0, singleReplicaShare: 0, timeoutMs: 1000 });
    await s.manage({ op: 'settings', set: { replication: 3 } });
    await s.runFor(3000);
    const late = s.startWorkload({ quorumShare: 1, leaseShare: 0, singleReplicaShare: 0, timeoutMs: 1000 });
    await s.runFor(3000);
    t.true(s.movingShards().length > 0);
    t.is(away.length, 2);
    away[0]?.start();
    await s.runFor(3000);
    t.deepEqual(voterCounts(s), [1, 1]);
    t.true(late.counts.proven > 0);
    for (const { counts } of [load, late]) t.like(counts, { failed: 0, unknown: 0 });
    for (const node of away) node.start();
    await s.until(() => isResized(s, 3), 60_000, 'every shard has 3 replicas');
  }),
);

test(
  'five replicas do not become three of which two are dead',
  clusterScenario(
    { founders: 5, shards: 4, replication: 5, management: { downAfterMs: 15_000, maxMoves: 10 } },
    async (t, s) => {
      await s.start();
      await s.fill();
      for (const id of replicaNodesOf(s.map.system).slice(1, 3)) s.cluster.kill(s.node(id), false);
      await s.runFor(3000);
      await s.manage({ op: 'settings', set: { replication: 3 } });
      await s.until(() => s.movingShards().length > 0, 5000, 'replicas are to be dropped');
      await s.untilSettled('the living hold everything', 60_000, () => isResized(s, 3));
      await s.expectFilled(t);
    },
  ),
);

test(
  'nodes configured with the initial replication factor restart, and a reverted change ends where it began',
  clusterScenario({ founders: 5, shards: 4 }, async (t, s) => {
    await s.start();
    await s.fill();
    await s.manage({ op: 'settings', set: { replication: 5 } });
    await s.until(() => s.movingShards().length > 0, 5000, 'a shard grows');
    await resize(s, 3);
    await resize(s, 5);
    await s.untilSettled('five replicas');
    for (const node of s.cluster.founders) node.crash(true);
    for (const node of s.cluster.founders) node.start();
    await s.untilSettled('all nodes are back');
    t.deepEqual([s.cluster.initialMap.replication, s.map.replication], [3, 5]);
    await s.expectFilled(t);
  }),
);

test(
  'a client that knows of one replica reads by quorum at once from a shard that has got three',
  clusterScenario({ founders: 3, shards: 1, replication: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.put('key', 'value');
    await resize(s, 3);
    const beganMs = s.world.nowMs;
    t.like(await s.wait(s.client.lookUp('key', { consistency: 'quorum' })), { maybeStale: false });
    t.true(s.world.nowMs - beganMs < 1000);
  }),
);

test(
  'leaderless writes that only dropped replicas have reach the remaining replica',
  clusterScenario({ founders: 3, shards: 1, management: { downAfterMs: 600_000 } }, async (t, s) => {
    await s.start();
    await s.manage({
      op: 'createBucket',
      name: 'loose',
      mode: 'leaderless',
      merge: 'newest',
      writeQuorum: 1,
      readQuorum: 1,
    });
    await s.untilSettled('all nodes know the bucket');
    const [stays = ''] = s.map.shards.flatMap(replicaNodesOf);
    const keys = Array.from({ length: 20 }, (_, at) => `key-${at}`);
    s.isolate([stays], 0);
    for (const key of keys) await s.wait(s.client.raw.put('loose', key, Buffer.from(key)));
    await s.manage({ op: 'settings', set: { replication: 1 } });
    s.healPartitions();
    await s.untilSettled('one replica', 60_000, () => isResized(s, 1));
    t.deepEqual(s.map.shards.flatMap(replicaNodesOf), [stays]);
    const isGivenBack = (): boolean =>
      s.cluster.nodes.every(({ id, host }) => id === stays || host?.leaderlessReplicaCount === 0);
    await s.until(isGivenBack, 120_000, 'the others hold nothing');
    for (const key of keys) t.is((await s.wait(s.client.raw.get('loose', key)))?.value.toString(), key);
  }),
);
