/**
 * Disaster recovery: machines are lost permanently, and the operator forces a recovery under the run's faults, with
 * interruptions and retries.
 *
 * 1. Every committed entry that a survivor had stays committed (`forced-recovery.ts`).
 * 2. No revision of the lost history is reused (`recorder.ts`).
 * 3. No lock is granted before the operator allows it (`lease-load.ts`).
 * 4. Lost nodes that return with their disks never serve.
 */
import { type NodeId, pause, RingraftError } from '../../../../src/base/index.js';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import type { Host } from '../../../../src/node/multiraft/index.js';
import { type ClusterMap, defaultSplitPosition, generationOf } from '../../../../src/protocol/wire/index.js';
import { runAdminCommand } from '../../../../src/router/admin-tasks/index.js';
import { ForcedRecovery } from '../../../../src/tools/recovery/index.js';
import { enterGeneration } from '../../checkers/forced-recovery.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimNode } from '../../world/sim-node.js';
import { ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import { commandTimeoutMs, type SimSite } from '../site.js';
import { leaseTtlMs } from '../workloads/lease-load.js';

const maxAttempts = 40;

export class Disaster {
  constructor(
    private readonly run: StoreRun,
    private readonly site: SimSite,
  ) {}

  private async until(condition: () => boolean): Promise<void> {
    while (!condition()) await this.run.world.sleep(50);
  }

  /** Returns false if the cluster's state does not allow a disaster now. */
  async injectDisaster(): Promise<boolean> {
    const { site, run } = this;
    const { cluster, world } = site;
    if (!site.beginDisaster()) return false;
    const members = cluster.members
      .map((node) => ({ node, sortKey: world.fraction() }))
      .sort((a, b) => a.sortKey - b.sortKey);
    const lostCount = Math.min(members.length - 1, world.between(2, 3));
    this.startSplitOrMove();
    await world.sleep(world.between(0, 60));
    // Some survivors lag first, so that they differ and lack acknowledged writes.
    for (const { node } of members.slice(lostCount)) {
      if (world.chance(0.5)) continue;
      for (const { node: lostNode } of members.slice(0, lostCount))
        site.network.cutLink(lostNode.id, node.id, Number.POSITIVE_INFINITY);
      this.startSplitOrMove();
      await world.sleep(world.between(20, 600));
    }
    if (world.chance(0.4)) this.discardReplicas(world.pick(members.slice(lostCount)).node);
    await world.sleep(world.between(0, 3));
    for (const { node } of members.slice(0, lostCount)) cluster.kill(node, true);
    // A node that is joining may be in a map that is lost.
    for (const node of cluster.nodes.filter((candidate) => members.every(({ node }) => node !== candidate)))
      cluster.kill(node, true);
    // A node that was decommissioned meanwhile is not a survivor.
    for (const { node } of members) if (!cluster.members.includes(node)) cluster.kill(node, true);
    site.network.healAllLinks();
    const lost = cluster.nodes.filter((node) => cluster.deadNodes.has(node));
    site.trace('admin', 'machines are lost', { lost: lost.map(({ id }) => id) });
    for (const node of lost) cluster.destroyedNodes.add(node);
    const wasForced = await this.recover(lost.map(({ id }) => id));
    if (!wasForced) {
      for (const node of lost) this.revive(node);
      return false;
    }
    run.effects.recordClusterWide('recovery');
    if (world.chance(0.5)) await this.returnWithDisks(lost.filter(({ startCount }) => startCount > 0));
    for (const node of lost) {
      node.wipe();
      this.revive(node);
    }
    await world.sleep(leaseTtlMs);
    site.locksSuspendedSinceMs = Number.POSITIVE_INFINITY;
    await this.retry(() =>
      site.asAdministrator((client) => runAdminCommand(client, { op: 'releaseLocks' }, commandTimeoutMs)),
    );
    return true;
  }

  /** Starts splits and moves, so that they are in flight at the loss. */
  private startSplitOrMove(): void {
    const { run, site } = this;
    const { cluster, world } = site;
    const shard = world.pick(cluster.map.shards);
    const to = cluster.members.find(({ id }) => !replicaNodesOf(shard).includes(id))?.id;
    if (run.has('split') && world.chance(0.5))
      site.sendCommand({ op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
    else if (run.has('move') && to !== undefined) {
      cluster.wasShardMoved = true;
      site.sendCommand({ op: 'move', shard: shard.id, from: world.pick(replicaNodesOf(shard)), to });
    }
  }

  /** Discards replicas as `kvctl shard rebuild` does, so that some have a state and no log at the loss. */
  private discardReplicas(node: SimNode): void {
    const { cluster, world } = this.site;
    cluster.clusterChecks.rolledBackNodes.add(node.id);
    for (const { shardId } of [...(node.host?.replicas() ?? [])].filter(() => world.chance(0.7))) {
      node.process?.run(() => {
        try {
          node.host?.rebuildReplica(shardId, 'asked for');
        } catch (error) {
          ignoreClientError(error);
        }
      });
    }
  }

  private revive(node: SimNode): void {
    const { cluster } = this.site;
    cluster.destroyedNodes.delete(node);
    cluster.revive(node);
  }

  private async retry<T>(work: (attempt: number) => Promise<T>): Promise<T> {
    for (let attempt = 0; ; attempt++) {
      try {
        return await work(attempt);
      } catch (error) {
        this.site.trace('admin', 'a step of the recovery failed', { error: String(error) });
        if (attempt === maxAttempts) throw new Violation('recovery', `${error}${this.site.cluster.describe()}`);
        ignoreClientError(error);
        await this.run.world.sleep(300);
      }
    }
  }

  /** Returns false if every shard has kept a majority. */
  private async recover(deadIds: readonly NodeId[]): Promise<boolean> {
    const { site } = this;
    const { cluster, world } = site;
    const initialGeneration = generationOf(cluster.map);
    const frozenHosts = new Map<NodeId, Host>();
    const onSaved = (map: ClusterMap): void => {
      if (generationOf(map) > generationOf(cluster.map))
        site.onRecovery(() => enterGeneration(cluster, frozenHosts, map));
    };
    cluster.onMapSaved = onSaved;
    /** A joining node may be only in a map that a survivor has in its log. The command then names it. */
    const silentNodes = new Set<string | undefined>();
    let mayEmptyLostShards = world.chance(0.5);
    await this.retry((attempt) =>
      site.asAdministrator(async (client, { clock }) => {
        const abortController = new AbortController();
        if (attempt < 2 && world.chance(0.4)) clock.after(world.between(0, 30), () => abortController.abort());
        const { map } = await client.map();
        const knownNodes = [...map.nodes.map(({ id }) => id), ...(map.recovery?.lost ?? [])];
        const survivors = cluster.nodes.filter(({ id }) => !deadIds.includes(id));
        const isInSomeMap = (id: NodeId): boolean => survivors.some(({ host }) => host?.localMap.hasNode(id));
        const lost = deadIds.filter(
          (id) =>
            knownNodes.includes(id) ||
            isInSomeMap(id) ||
            (attempt % 2 === 1 && (silentNodes.has(id) || cluster.map.nodes.some((candidate) => candidate.id === id))),
        );
        const options = {
          client,
          clock,
          signal: abortController.signal,
          timeoutMs: commandTimeoutMs,
          random: world.fork(),
        };
        const recovery = new ForcedRecovery({ ...options, lost, mayEmptyLostShards });
        const plan = await recovery.plan().catch((error: Error) => {
          silentNodes.add(/^(\w+) does not respond/.exec(error.message)?.[1]);
          throw error;
        });
        if (!plan.isNeeded && generationOf(cluster.map) === initialGeneration) return;
        if (plan.isNeeded) {
          await recovery.execute(plan, (finalPlan) => {
            site.trace('admin', 'plan', {
              shards: finalPlan.shards.map(({ shard, outcome }) => `${shard.id} ${outcome}`),
            });
            for (const { id, host } of survivors) if (host !== undefined) frozenHosts.set(id, host);
            if (world.chance(0.3)) this.crashSoon(world.pick(survivors));
          });
        }
        const servingMap = await recovery.waitUntilServing(generationOf(cluster.map), 10_000);
        if (servingMap?.shards.every(({ isLost }) => isLost !== true) === true) return;
        mayEmptyLostShards = true;
        await pause(clock, world.between(0, 1000));
        throw new RingraftError('NO_LEADER', 'some ranges are still unavailable');
      }),
    );
    return generationOf(cluster.map) > initialGeneration;
  }

  private crashSoon(node: SimNode): void {
    const { world } = this.site;
    world.schedule(world.between(0, 8), () => {
      node.crash(true);
      world.schedule(world.between(0, 500), () => node.start());
    });
  }

  /** Runs after the faults, because a node that cannot reach a survivor cannot learn of the recovery. */
  private async returnWithDisks(lost: readonly SimNode[]): Promise<void> {
    const { site } = this;
    const { cluster } = site;
    await this.until(() => !site.hasFaults && cluster.members.every(({ isServing }) => isServing));
    await site.world.sleep(1000);
    // A survivor that was still stopping a moment ago is restarting now.
    await this.until(() => cluster.members.every(({ isServing }) => isServing));
    const returningNodes = lost.filter(({ lastMap }) => lastMap?.lineage !== undefined);
    for (const node of returningNodes) this.revive(node);
    const isExcluded = (node: SimNode): boolean => {
      if (node.isServing) throw new Violation('generation', `${node.id} serves after the recovery went on without it`);
      return node.isRetired;
    };
    await this.until(() => returningNodes.filter(isExcluded).length === returningNodes.length);
    for (const node of returningNodes) cluster.kill(node, true);
  }
}
