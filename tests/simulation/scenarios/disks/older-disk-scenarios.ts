/**
 * Scenarios in which single nodes start from older copies of their disks. The checks are those of
 * `cluster-scenario.ts`: every leader has all committed entries, every key reads as its last acknowledged write, and
 * the replicas converge.
 */
import type { ShardId } from '../../../../src/base/index.js';
import type { ManagerRequest, MapShard } from '../../../../src/protocol/wire/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, type ClusterScenarioOptions, clusterScenario } from '../cluster-scenario.js';

/** Builds a test on a cluster that has some data and replaces no node automatically. */
export const olderDiskScenario = (options: ClusterScenarioOptions, body: Parameters<typeof clusterScenario>[1]) =>
  clusterScenario({ shards: 2, seeds: [1], management: { downAfterMs: 600_000 }, ...options }, async (t, s) => {
    await s.start();
    await s.put('early', 'before the copy');
    await body(t, s);
  });

export const threeFoundersOf = (s: ClusterScenario) => s.cluster.founders as [SimNode, SimNode, SimNode];
export const shard1 = 1 as ShardId;
/** The number of keys that a scenario writes after the copy. */
export const keyCount = 8;
export const damagedShardsOf = ({ host }: SimNode) =>
  host?.status.shards.filter(({ role }) => role === 'damaged') ?? [];

export type DiskPart = 'disk' | 'log' | 'engine';

/**
 * Copies a part of the node's disk, even while it runs. Returns a function that kills the node and restores the copy.
 */
export function takeDiskImage(s: ClusterScenario, node: SimNode, part: DiskPart = 'disk'): () => void {
  const { machine } = node;
  const restoreImage = part === 'log' ? machine.takeLogImage() : machine.takeImage();
  return () => {
    s.trace('fault', `the ${part} of ${node.id} is rolled back`);
    node.crash(true);
    const restoreLog = part === 'engine' ? machine.takeLogImage() : undefined;
    restoreImage();
    restoreLog?.();
    s.cluster.clusterChecks.rolledBackNodes.add(node.id);
    for (const candidate of s.cluster.nodes) candidate.expectsOlderDisks = true;
  };
}

export const rollbacksFound = ({ host }: SimNode): number => host?.status.counters.rollbacksFound ?? 0;

/** Each replica of the node as `shard:id`. */
export const replicasOf = ({ host }: SimNode): readonly string[] =>
  [...(host?.replicas() ?? [])].map(({ shardId, replicaId }) => `${shardId}:${replicaId}`);

/** Starts the node, and waits until it has reported the older disk once and none of these replicas is left. */
export async function startAndRebuild(
  s: ClusterScenario,
  node: SimNode,
  oldReplicas: readonly string[],
): Promise<void> {
  node.start();
  await s.until(() => rollbacksFound(node) > 0, 10_000, `${node.id} finds that its disk is older`);
  await s.untilSettled(`${node.id} is rebuilt`);
  const remainingReplicas = replicasOf(node).filter((replica) => oldReplicas.includes(replica));
  if (remainingReplicas.length > 0) throw new Violation('older disk', `${node.id} goes on with ${remainingReplicas}`);
  if (rollbacksFound(node) !== 1) throw new Violation('older disk', `found ${rollbacksFound(node)} times`);
}

export async function restart(s: ClusterScenario, node: SimNode): Promise<void> {
  node.crash(false);
  node.start();
  await s.untilSettled(`${node.id} is back`);
}

/** Discards a voter, as `kvctl shard rebuild` does. */
export function rebuild(s: ClusterScenario, node: SimNode, shardId: ShardId): void {
  s.cluster.clusterChecks.rolledBackNodes.add(node.id);
  node.process?.run(() => node.host?.rebuildReplica(shardId, 'asked for'));
}

export const splitRequestOf = ({ id, arcStart, arcEnd }: MapShard): ManagerRequest => ({
  op: 'split',
  shard: id,
  at: Math.floor((arcStart + arcEnd) / 2),
});

/** The leader and one follower have some writes. Then the leader is down, and that follower has lost them. Needs three nodes. */
export async function rollbackBesideLaggingReplica(s: ClusterScenario): Promise<void> {
  const { id: shardId } = s.map.shards[0] as MapShard;
  const leader = s.cluster.leaderOf(shardId) as SimNode;
  const [laggingNode, node] = s.cluster.founders.filter((candidate) => candidate !== leader) as [SimNode, SimNode];
  const restoreImage = takeDiskImage(s, node);
  s.cluster.network.cutLink(leader.id, laggingNode.id, Number.POSITIVE_INFINITY);
  await s.fill(keyCount);
  await s.runFor(300);
  leader.crash(false);
  restoreImage();
  s.healPartitions();
  node.start();
  await s.runFor(4000);
  if (s.cluster.leaderOf(shardId) !== undefined) throw new Violation('older disk', 'a lagging replica leads');
  leader.start();
  await s.untilSettled(`${node.id} is rebuilt`);
}

/** Draws the node, the part of its disk, the moments, and what the cluster does in between, while clients work. Needs four nodes. */
export async function randomRollback(s: ClusterScenario): Promise<void> {
  const { world, cluster } = s;
  s.startWorkload();
  const node = world.pick(cluster.founders);
  const otherNodes = cluster.founders.filter((other) => other !== node);
  const changes: readonly (() => void)[] = [
    () => s.sendCommand(splitRequestOf(world.pick(s.map.shards))),
    () => {
      const { id, replicas } = world.pick(s.map.shards);
      const to = cluster.founders.find((candidate) => replicas.every(({ nodeId }) => nodeId !== candidate.id)) ?? node;
      cluster.wasShardMoved = true;
      s.sendCommand({ op: 'move', shard: id, from: world.pick(replicas).nodeId, to: to.id });
    },
    () => {
      const restartedNode = world.pick([node, otherNodes[0] as SimNode]);
      restartedNode.crash(world.chance(0.5));
      world.schedule(world.between(0, 400), () => restartedNode.start());
    },
  ];
  const runRandomChange = async (): Promise<void> => {
    world.pick(changes)();
    await s.runFor(world.between(0, 1200));
  };
  await runRandomChange();
  const restoreImage = takeDiskImage(s, node, world.pick(['disk', 'disk', 'log', 'engine'] as const));
  await runRandomChange();
  await runRandomChange();
  restoreImage();
  await s.runFor(world.pick([0, 50, 2500]));
  node.start();
  await s.runFor(world.pick([5, 30, 200, 1500]));
  if (world.chance(0.5)) node.crash(world.chance(0.5));
  node.start();
  await s.runFor(1000);
}
