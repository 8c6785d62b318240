/**
 * An operator who stops one node after another, each as soon as the health model allows it. Such a stop must not halt
 * any shard for longer than an election. A stopped node misses so many writes that it needs a snapshot, which its disk
 * takes longer than an election to store, so the model has to refuse the next stop for a while.
 */
import { allShards, type MapShard } from '../../../../src/protocol/wire/index.js';
import { fetchHealth } from '../../../../src/tools/health/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { clusterBucket, type SimCluster } from '../../world/sim-cluster.js';
import type { SimNode } from '../../world/sim-node.js';
import { ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';

const timeoutMs = 300;
const checkEveryMs = 20;
const filler = 'x'.repeat(4000);
const maxFillerWrites = 60;
const maxCheckedStops = 4;

const replicasOn = (node: SimNode | undefined) => [...(node?.host?.replicas() ?? [])];
const replicaOn = (node: SimNode | undefined, id: number) => replicasOn(node).find(({ shardId }) => shardId === id);

/** Whether the shard's leader has committed in its term, and a running majority has all committed entries. */
function canCommit(cluster: SimCluster, { id }: MapShard): boolean {
  const leader = replicaOn(cluster.leaderOf(id), id)?.raft;
  if (leader === undefined || leader.term(leader.commitIndex) !== leader.currentTerm) return false;
  const upToDateReplicas = cluster.nodes
    .flatMap((node) => replicaOn(node, id) ?? [])
    .filter(({ raft }) => raft.currentTerm === leader.currentTerm && raft.lastIndex >= leader.commitIndex);
  return [leader.configuration.voters, leader.configuration.outgoing].every(
    (voterSet) =>
      voterSet.length === 0 ||
      2 * upToDateReplicas.filter(({ replicaId }) => voterSet.includes(replicaId)).length > voterSet.length,
  );
}

export class AllowedStops {
  private checkedStops = 0;
  /** Whether the model has refused a stop while a node waited for a snapshot, and no fault could explain the refusal. */
  private wasRefused = false;
  /** A follower waits for up to two election timeouts, and a split vote takes a second round. */
  private readonly maxHaltMs: number;
  /** Whether the operator asks about the whole cluster, as `kvctl node ready` does, or about the node to stop. */
  private readonly checksWholeCluster: boolean;

  constructor(
    private readonly run: StoreRun,
    private readonly site: SimSite,
  ) {
    this.maxHaltMs = 4 * site.settings.raft.electionTimeoutMs;
    this.checksWholeCluster = run.world.chance(0.5);
  }

  /** Stops and restarts a node if that is allowed now. Returns true when the operator has finished. */
  async step(): Promise<boolean> {
    const { site } = this;
    const { cluster, world } = site;
    const requestedAtMs = world.nowMs;
    const node = world.pick(cluster.members);
    const isAllowed = await this.mayStop(node).catch(ignoreClientError);
    if (
      isAllowed === false &&
      site.isUndisturbed(requestedAtMs) &&
      cluster.members.some((member) => this.logGapCheckOf(member)())
    ) {
      if (!this.wasRefused) this.run.countMistake('stop-refused-during-snapshot');
      this.wasRefused = true;
    }
    if (isAllowed !== true || !node.isServing) return false;
    site.trace('admin', 'the health model allows a stop', { node: node.id });
    this.run.countMistake('allowed-stop');
    const isLast = this.wasRefused || this.checkedStops + 1 >= maxCheckedStops;
    const needsSnapshot = this.logGapCheckOf(node);
    await this.stop(node, requestedAtMs);
    const isChecked = await this.untilShardsCommit(node, requestedAtMs);
    if (isChecked) {
      this.checkedStops++;
      this.run.countMistake('allowed-stop-checked');
      this.run.effects.recordClusterWide('allowed-stop');
    }
    if (!isLast) {
      await this.writeUntil(needsSnapshot).catch(ignoreClientError);
      node.machine.faults.snapshotsHangUntilMs = world.nowMs + this.maxHaltMs + 1500;
    }
    if (!cluster.deadNodes.has(node)) cluster.revive(node);
    return isLast && isChecked;
  }

  private mayStop({ id }: SimNode): Promise<boolean> {
    return this.site.asAdministrator(async (client) => {
      const health = await fetchHealth(client, timeoutMs);
      // A cluster with a dead member may never be ready again.
      const checksWholeCluster = this.checksWholeCluster && this.site.cluster.deadNodes.size === 0;
      return checksWholeCluster ? health.isReady : health.stopBlockerOf(id) === undefined;
    });
  }

  /** Returns a test of whether some leader has dropped entries that the node lacks now. */
  private logGapCheckOf(node: SimNode): () => boolean {
    const { cluster } = this.site;
    const lastIndexes = replicasOn(node).map(({ shardId, raft }) => [shardId, raft.lastIndex] as const);
    return () =>
      lastIndexes.some(
        ([id, lastIndex]) => (replicaOn(cluster.leaderOf(id), id)?.raft.firstIndex ?? 0) > lastIndex + 1,
      );
  }

  private async stop(node: SimNode, requestedAtMs: number): Promise<void> {
    const { site } = this;
    const { world } = site;
    node.isRetired = true;
    if (site.isUndisturbed(requestedAtMs) && world.chance(0.5))
      node.stop().catch((error: unknown) => world.fail(error));
    else node.crash(world.chance(0.5));
    while (node.isUp) await world.sleep(checkEveryMs);
  }

  /** Returns false if a fault interferes, which the model could not foresee. */
  private async untilShardsCommit(stoppedNode: SimNode, requestedAtMs: number): Promise<boolean> {
    const { site, maxHaltMs } = this;
    const { cluster, world } = site;
    const stoppedMs = world.nowMs;
    for (; site.isUndisturbed(requestedAtMs); await world.sleep(checkEveryMs)) {
      // A shard that is configured with one replica has no margin, and the model says so.
      const haltedShard = allShards(cluster.map).find(
        (shard) => shard.replicas.length > 1 && !canCommit(cluster, shard),
      );
      if (haltedShard === undefined) return true;
      if (world.nowMs - stoppedMs <= maxHaltMs) continue;
      const problem = `shard ${haltedShard.id} cannot commit ${maxHaltMs} ms after the stop of ${stoppedNode.id}`;
      throw new Violation('allowed stop', `${problem}${cluster.describe()}`);
    }
    return false;
  }

  private writeUntil(isDone: () => boolean): Promise<void> {
    return this.site.asAdministrator(async (client) => {
      for (let count = 0; count < maxFillerWrites && !isDone(); count++)
        await client.put(clusterBucket.name, `filler-${count % 3}`, filler, { timeoutMs });
    });
  }
}
