/**
 * Machines of a lost cluster that return before, while or after another cluster is founded under its name. Each cluster
 * keeps its own checkers, so a map or a log entry that crosses over fails the run. In addition:
 *
 * 1. A stray that starts beside a working cluster never serves. One that runs without a majority withdraws.
 * 2. A stray that has withdrawn sends nothing to a client, and its disk does not change.
 * 3. When the new cluster is gone, the old one continues with every entry that it had committed.
 *
 * Until it withdraws, a stray does respond to clients, and one of release 0.3 never withdraws (docs/internals/recovery.md).
 * Applications therefore have no route to such machines. The new nodes always have one, and so has kvctl unless the
 * strays may have a majority.
 */
import { newestFeatureLevel, systemShardId } from '../../../src/base/index.js';
import { allShards, generationOf } from '../../../src/protocol/wire/index.js';
import { waitingCopiesOf } from '../../../src/tools/health/index.js';
import { Violation } from '../checks.js';
import type { Passage } from '../network.js';
import type { SimCluster } from '../sim-cluster.js';
import type { SimNode } from '../sim-node.js';
import type { AtRest } from './at-rest.js';
import type { Run } from './run.js';
import type { Site } from './site.js';

/** A stray that starts has found the other cluster within this time. */
const discoveryMs = 1500;
const maxWithdrawalMs = 20_000;

export class OldMachines {
  private readonly old: SimCluster;
  private readonly when: 'before' | 'during' | 'after';
  /** The members at the loss. */
  private members: readonly SimNode[] = [];
  private strays: readonly SimNode[] = [];
  /** The strays that must not serve, by the names of their machines. Clients can reach them. */
  private readonly withdrawn = new Set<string>();
  private readonly checksums = new Map<SimNode, number>();
  private returnedMs: number | undefined;

  constructor(
    private readonly run: Run,
    private readonly site: Site,
  ) {
    this.old = site.cluster;
    this.when = run.world.pick(['before', 'during', 'after'] as const);
  }

  /** Loses the site's cluster, and founds the next one. */
  async replaceCluster(): Promise<void> {
    const { run, site, old, when } = this;
    const { world, network } = site;
    if (run.has('leaderless')) {
      // The other nodes collect hints for the first machine that fails.
      world.pick(old.members).crash(true);
      await world.sleep(1000);
    }
    this.members = old.members;
    this.strays = this.drawStrays();
    network.hasRoute = (from, to) => !this.isHidden(from, to) && !this.isHidden(to, from);
    network.watch = (passage) => this.onMessage(passage);
    const letter = world.pick(['n', 'n', 'p']);
    const headStartMs = when === 'before' ? world.between(200, 2000) : 0;
    const needsFlag = when !== 'after' || this.strays.some(({ isOld }) => isOld) || world.chance(0.5);
    const replaces = needsFlag ? this.strays.slice(0, 1).flatMap(({ lastMap }) => lastMap?.lineage?.cluster ?? []) : [];
    site.replaceCluster({ letter, replaces, afterMs: headStartMs });
    for (const node of old.nodes) node.name = `old-${node.id}`;
    if (when !== 'after') world.at(when === 'before' ? 0 : world.between(0, 600), () => this.startStrays());
  }

  /** One machine, or enough for a majority. A machine that never learned its cluster's identity is not drawn. */
  private drawStrays(): readonly SimNode[] {
    const { world } = this.run;
    const known = this.members.filter(({ lastMap }) => lastMap?.lineage !== undefined);
    if (known.length === 0) return [];
    const withHints = known.filter(({ host }) => host !== undefined && waitingCopiesOf(host.status).guests > 0);
    if (withHints.length > 0) this.run.count('stray-with-hints');
    const first = world.pick(withHints.length > 0 ? withHints : known);
    return [first, ...(world.chance(0.5) ? [] : known.filter((node) => node !== first).slice(world.between(0, 1)))];
  }

  private isHidden(machine: string, client: string): boolean {
    const { site, old, strays } = this;
    if (!machine.startsWith('old-') || this.withdrawn.has(machine) || !site.clients.includes(client)) return false;
    return client !== site.adminName || strays.length > 1 || old.map.settings.replication !== undefined;
  }

  private onMessage({ from, to, message: { subject } }: Passage): boolean {
    const { site } = this;
    if (this.withdrawn.has(from) && site.clients.includes(to))
      site.world.fail(new Violation('stray', `${from} responds to ${to} on ${subject}`));
    // Release 0.3 knows no census.
    return !subject.includes('.census') || !this.strays.some(({ name, isOld }) => isOld && [from, to].includes(name));
  }

  private startStrays(): void {
    const { run, strays } = this;
    const { cluster, world } = this.site;
    this.returnedMs = world.nowMs;
    for (const node of strays) {
      node.isRetired = false;
      node.start();
    }
    const maps = strays.flatMap(({ lastMap }) => lastMap ?? []);
    if (maps.length === 0) return;
    run.effects.noteForAll('old-machines');
    run.count(`stray-${this.when}-founding`);
    run.count(cluster.nodes[0]?.id === this.old.nodes[0]?.id ? 'stray-same-name' : 'stray-other-name');
    const { replicas } = this.old.map.system;
    const returned = replicas.filter(({ nodeId }) => strays.some(({ id }) => id === nodeId));
    run.count(2 * returned.length > replicas.length ? 'stray-majority' : 'stray-minority');
    if (maps.some(({ epoch }) => epoch > cluster.map.epoch)) run.count('stray-higher-epoch');
    if (maps.some((map) => generationOf(map) > generationOf(cluster.map))) run.count('stray-later-generation');
    if (strays.some(({ isOld }) => isOld)) run.count('stray-level-15');
  }

  /** Starts the machines that return after the founding. Returns true once they have run for a while. */
  async step(): Promise<boolean> {
    const { site, strays } = this;
    const { cluster, world } = site;
    if (this.returnedMs !== undefined) return world.nowMs > this.returnedMs + 3000;
    if (this.when !== 'after' || cluster.map.level !== newestFeatureLevel) return false;
    const isWorking =
      site.isUndisturbed(world.nowMs, world.nowMs + discoveryMs) &&
      cluster.leaderOf(systemShardId) !== undefined &&
      cluster.members.every(({ isServing }) => isServing);
    // Without `--replace-cluster`, a node that starts empty could join a stray that serves.
    if (!isWorking && cluster.nodes.some(({ replaces }) => replaces.length === 0)) return false;
    this.startStrays();
    if (!isWorking || strays.some(({ isOld }) => isOld)) return false;
    for (const { name } of strays) this.withdrawn.add(name);
    await world.sleep(discoveryMs);
    return false;
  }

  /** Call after the faults. If both clusters have a majority, the operator stops old machines until one has none. */
  async untilWithdrawn(atRest: AtRest): Promise<void> {
    const { old, strays, run } = this;
    const findServing = (): string | undefined => {
      const leader = old.leaderOf(systemShardId);
      if (leader !== undefined) old.kill(leader, false);
      const serving = strays.find(({ isServing, isOld }) => isServing && !isOld);
      return serving && `${serving.name} has not withdrawn`;
    };
    await atRest.until(findServing, maxWithdrawalMs, 'stray');
    await run.world.runUntil(run.world.nowMs + discoveryMs);
    for (const node of strays.filter(({ isUp, isOld }) => isUp && !isOld)) {
      this.withdrawn.add(node.name);
      this.checksums.set(node, node.machine.checksum);
      run.count('stray-withdrawn');
    }
  }

  /** Call last, because it destroys the new cluster. */
  async judgeData(atRest: AtRest): Promise<void> {
    const { old, site } = this;
    for (const [{ name, machine }, checksum] of this.checksums)
      if (machine.checksum !== checksum) throw new Violation('stray', `the disk of ${name} has changed`);
    site.cluster.destroy();
    this.withdrawn.clear();
    for (const node of this.members) {
      node.crash(false);
      node.isRetired = false;
      node.start();
    }
    // The old cluster's checkers compare the log of each new leader with the committed entries.
    const findLeaderless = (): string | undefined => {
      const shard = allShards(old.map).find(({ id }) => old.leaderOf(id) === undefined);
      return shard && `shard ${shard.id} of the old cluster has no leader${old.describe()}`;
    };
    await atRest.until(findLeaderless, 30_000, 'stray');
  }
}
