/**
 * The faults of a site's shared servers, one at a time. Short ones overlap the other faults. The last one begins when the
 * cluster has recovered from those, and lasts until the availability has been checked, so that no other fault excuses a failure.
 */
import { AvailabilityCheck } from '../checkers/availability.js';
import {
  drawFaults,
  type FaultKind,
  isServerFault,
  type ServerFaultKind,
  type SimFault,
} from '../world/faults/faults.js';
import { type BrokenPath, breakPath, maxDelayMsOf, routeReconnectMs } from '../world/servers/server-faults.js';
import type { SharedEndpoint, SharedNetwork } from '../world/servers/shared-network.js';
import type { SimServer } from '../world/servers/sim-server.js';
import type { SimWorld } from '../world/world.js';
import type { FinalChecks } from './checkers/final-checks.js';
import type { SimSite } from './site.js';

const minFaultMs = 300;
/** The load is full for this long after the last fault begins, while lanes and receivers move. */
const fullLoadMs = 4000;

export const hasPinnedNodes = (seed: number): boolean => seed % 3 === 1;

/** The `nodes` of these faults are servers. */
export function drawServerFaults(world: SimWorld, untilMs: number, allowedKinds: readonly FaultKind[]): SimFault[] {
  const kinds = allowedKinds.filter(isServerFault);
  const draw = () => drawFaults(world, { untilMs, nodes: 3, maxFaults: 1, kinds });
  const faults = draw().map((fault): SimFault => ({ ...fault, atMs: untilMs, forMs: 0, isLasting: true }));
  for (let atMs = world.between(200, 2000); atMs + minFaultMs < untilMs;) {
    const forMs = world.between(minFaultMs, Math.min(5000, untilMs - atMs));
    for (const fault of draw()) faults.push({ ...fault, atMs, forMs });
    atMs += forMs + routeReconnectMs + world.between(1, 2000);
  }
  return faults;
}

export class BrokenPaths {
  /** The injected faults by kind, and whether the availability was checked. */
  readonly counts = new Map<string, number>();

  constructor(
    private readonly site: SimSite,
    private readonly network: SharedNetwork,
    private readonly faults: readonly SimFault[],
  ) {}

  scheduleShortFaults(): void {
    const { world } = this.site;
    for (const fault of this.faults.filter(({ kind, isLasting }) => isServerFault(kind) && !isLasting))
      world.schedule(fault.atMs, () => world.schedule(fault.forMs, this.inject(fault).heal));
  }

  async runLastingFault(finalChecks: FinalChecks): Promise<void> {
    const { site } = this;
    const { world, cluster, loadShare } = site;
    const fault = this.faults.find(({ isLasting }) => isLasting);
    if (fault === undefined) return;
    site.unblockSettling();
    await finalChecks.until(() => cluster.unsettledReason());
    const availability = new AvailabilityCheck(this.network, cluster);
    // Old machines that cannot withdraw are hidden from the site's clients.
    for (const { bus } of availability.probes) site.clients.push(bus.name);
    await finalChecks.untilServed('a client connects at each server', () => availability.connect());
    site.loadShare = 1;
    const path = this.inject(fault);
    await world.runUntil(world.nowMs + fullLoadMs);
    site.loadShare = loadShare;
    await finalChecks.untilServed('the availability is checked', async () => {
      if ((await availability.check(path)) > 0) this.counts.set('availability-checked', 1);
    });
    path.heal();
    await world.runUntil(world.nowMs + 1000);
  }

  private inject({ kind, nodes, atLeader, strength }: SimFault): BrokenPath {
    const { site, network, counts } = this;
    const { cluster } = site;
    const [leader] = cluster.map.shards.flatMap(({ id }) => cluster.leaderOf(id) ?? []);
    const leaderServer = (leader?.endpoint as SharedEndpoint | undefined)?.lane('client').connection?.server;
    const drawnServers = nodes.map((index) => network.servers[index]);
    const [server, peer] = [...new Set(atLeader && leaderServer ? [leaderServer, ...drawnServers] : drawnServers)] as [
      SimServer,
      SimServer,
    ];
    const times = {
      dropAfterMs: Math.round(500 + 9500 * strength ** 2),
      delayMs: Math.ceil(maxDelayMsOf(network) * strength),
    };
    site.trace('fault', kind, { server: server.name, peer: peer.name, ...times });
    site.effects.recordClusterWide('servers');
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    const path = breakPath(network, { kind: kind as ServerFaultKind, server, peer, ...times });
    const heal = (): void => {
      site.trace('fault', `end of ${kind}`);
      path.heal();
    };
    return { ...path, heal };
  }
}
