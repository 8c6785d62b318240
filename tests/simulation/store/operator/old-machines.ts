/**
 * Machines of a lost cluster that return before, while or after another cluster is founded under its name. Each cluster
 * keeps its own checkers, so a map or a log entry that crosses over fails the run. In addition:
 *
 * 1. A stray that starts beside a working cluster never serves. One that runs without a majority withdraws.
 * 2. A stray that has withdrawn sends nothing to a client, and its disk does not change.
 * 3. When the new cluster is gone, the old one continues with every entry that it had committed.
 *
 * Until it withdraws, a stray does respond to clients (docs/internals/recovery.md).
 * Applications therefore have no route to such machines. The new nodes always have one, and so has kvctl unless the
 * strays may have a majority.
 */
import { systemShardId } from '../../../../src/base/index.js';
import { allShards, generationOf } from '../../../../src/protocol/wire/index.js';
import { replicaBacklogOf } from '../../../../src/tools/health/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimDelivery } from '../../world/network.js';
import type { SimCluster } from '../../world/sim-cluster.js';
import type { SimNode } from '../../world/sim-node.js';
import type { FinalChecks } from '../checkers/final-checks.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';

/** A stray that starts has found the other cluster within this time. */
const discoveryMs = 1500;
const maxWithdrawalMs = 20_000;

export class OldMachines {
  private readonly oldCluster: SimCluster;
  private readonly returnTiming: 'before' | 'during' | 'after';
  /** The members at the loss. */
  private members: readonly SimNode[] = [];
  private strays: readonly SimNode[] = [];
  /** The strays that must not serve, by the names of their machines. Clients can reach them. */
  private readonly withdrawnNames = new Set<string>();
  private readonly checksums = new Map<SimNode, number>();
  private returnedAtMs: number | undefined;

  constructor(
    private readonly run: StoreRun,
    private readonly site: SimSite,
  ) {
    this.oldCluster = site.cluster;
    this.returnTiming = run.world.pick(['before', 'during', 'after'] as const);
  }

  /** Loses the site's cluster, and founds the next one. */
  async replaceCluster(): Promise<void> {
    const { run, site, oldCluster, returnTiming } = this;
    const { world, network } = site;
    if (run.has('leaderless')) {
      // The other nodes collect hints for the first machine that fails.
      world.pick(oldCluster.members).crash(true);
      await world.sleep(1000);
    }
    this.members = oldCluster.members;
    this.strays = this.drawStrays();
    network.hasRoute = (from, to) => !this.isHidden(from, to) && !this.isHidden(to, from);
    network.intercept = (delivery) => this.onMessage(delivery);
    const nodePrefix = world.pick(['n', 'n', 'p']);
    const headStartMs = returnTiming === 'before' ? world.between(200, 2000) : 0;
    const needsFlag = returnTiming !== 'after' || world.chance(0.5);
    const replaces = needsFlag ? this.strays.slice(0, 1).flatMap(({ lastMap }) => lastMap?.lineage?.cluster ?? []) : [];
    site.replaceCluster({ nodePrefix, replaces, afterMs: headStartMs });
    for (const node of oldCluster.nodes) node.name = `old-${node.id}`;
    if (returnTiming !== 'after')
      world.schedule(returnTiming === 'before' ? 0 : world.between(0, 600), () => this.startStrays());
  }

  /** One machine, or enough for a majority. A machine that never learned its cluster's identity is not drawn. */
  private drawStrays(): readonly SimNode[] {
    const { world } = this.run;
    const identifiedNodes = this.members.filter(({ lastMap }) => lastMap?.lineage !== undefined);
    if (identifiedNodes.length === 0) return [];
    const withHints = identifiedNodes.filter(
      ({ host }) => host !== undefined && replicaBacklogOf(host.status).guests > 0,
    );
    if (withHints.length > 0) this.run.countMistake('stray-with-hints');
    const firstStray = world.pick(withHints.length > 0 ? withHints : identifiedNodes);
    return [
      firstStray,
      ...(world.chance(0.5) ? [] : identifiedNodes.filter((node) => node !== firstStray).slice(world.between(0, 1))),
    ];
  }

  private isHidden(machine: string, client: string): boolean {
    const { site, oldCluster, strays } = this;
    if (!machine.startsWith('old-') || this.withdrawnNames.has(machine) || !site.clients.includes(client)) return false;
    return client !== site.adminName || strays.length > 1 || oldCluster.map.settings.replication !== undefined;
  }

  private onMessage({ from, to, message: { subject } }: SimDelivery): boolean {
    const { site } = this;
    if (this.withdrawnNames.has(from) && site.clients.includes(to))
      site.world.fail(new Violation('stray', `${from} responds to ${to} on ${subject}`));
    return true;
  }

  private startStrays(): void {
    const { run, strays } = this;
    const { cluster, world } = this.site;
    this.returnedAtMs = world.nowMs;
    for (const node of strays) {
      node.isRetired = false;
      node.start();
    }
    const maps = strays.flatMap(({ lastMap }) => lastMap ?? []);
    if (maps.length === 0) return;
    run.effects.recordClusterWide('old-machines');
    run.countMistake(`stray-${this.returnTiming}-founding`);
    run.countMistake(cluster.nodes[0]?.id === this.oldCluster.nodes[0]?.id ? 'stray-same-name' : 'stray-other-name');
    const { replicas } = this.oldCluster.map.system;
    const returnedReplicas = replicas.filter(({ nodeId }) => strays.some(({ id }) => id === nodeId));
    run.countMistake(2 * returnedReplicas.length > replicas.length ? 'stray-majority' : 'stray-minority');
    if (maps.some(({ epoch }) => epoch > cluster.map.epoch)) run.countMistake('stray-higher-epoch');
    if (maps.some((map) => generationOf(map) > generationOf(cluster.map))) run.countMistake('stray-later-generation');
  }

  /** Starts the machines that return after the founding. Returns true once they have run for a while. */
  async step(): Promise<boolean> {
    const { site, strays } = this;
    const { cluster, world } = site;
    if (this.returnedAtMs !== undefined) return world.nowMs > this.returnedAtMs + 3000;
    if (this.returnTiming !== 'after' || cluster.clusterChecks.map === undefined) return false;
    const isWorking =
      site.isUndisturbed(world.nowMs, world.nowMs + discoveryMs) &&
      cluster.leaderOf(systemShardId) !== undefined &&
      cluster.members.every(({ isServing }) => isServing);
    // Without `--replace-cluster`, a node that starts empty could join a stray that serves.
    if (!isWorking && cluster.nodes.some(({ replacedClusters }) => replacedClusters.length === 0)) return false;
    this.startStrays();
    if (!isWorking) return false;
    for (const { name } of strays) this.withdrawnNames.add(name);
    await world.sleep(discoveryMs);
    return false;
  }

  /** Call after the faults. If both clusters have a majority, the operator stops old machines until one has none. */
  async untilWithdrawn(finalChecks: FinalChecks): Promise<void> {
    const { oldCluster, strays, run } = this;
    const findServing = (): string | undefined => {
      const leader = oldCluster.leaderOf(systemShardId);
      if (leader !== undefined) oldCluster.kill(leader, false);
      const servingStray = strays.find((node) => node.isServing);
      return servingStray && `${servingStray.name} has not withdrawn`;
    };
    await finalChecks.until(findServing, maxWithdrawalMs, 'stray');
    await run.world.runUntil(run.world.nowMs + discoveryMs);
    for (const node of strays.filter((stray) => stray.isUp)) {
      this.withdrawnNames.add(node.name);
      this.checksums.set(node, node.machine.checksum);
      run.countMistake('stray-withdrawn');
    }
  }

  /** Call last, because it destroys the new cluster. */
  async checkData(finalChecks: FinalChecks): Promise<void> {
    const { oldCluster, site } = this;
    for (const [{ name, machine }, checksum] of this.checksums)
      if (machine.checksum !== checksum) throw new Violation('stray', `the disk of ${name} has changed`);
    site.cluster.destroy();
    this.withdrawnNames.clear();
    for (const node of this.members) {
      node.crash(false);
      node.isRetired = false;
      node.start();
    }
    // The old cluster's checkers compare the log of each new leader with the committed entries.
    const findShardWithoutLeader = (): string | undefined => {
      const shard = allShards(oldCluster.map).find(({ id }) => oldCluster.leaderOf(id) === undefined);
      return shard && `shard ${shard.id} of the old cluster has no leader${oldCluster.describe()}`;
    };
    await finalChecks.until(findShardWithoutLeader, 30_000, 'stray');
  }
}
