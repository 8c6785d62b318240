/**
 * Which nodes the direct client can reach right now. A nats-server goes on sending messages into a route that a partition has silenced, so
 * only a response proves a path. A request that cannot be repeated, or whose loss takes long to notice, goes to a node that has responded.
 *
 * Invariant: a node that responds to operations at least every `reachableForMs` is never pinged.
 */
import { isRingraftError, type NodeId, pause } from '../../base/index.js';
import { avoidDownNodeMs, reachableForMs, sweepIntervalMs } from '../../protocol/calls/index.js';
import type { BusRuntime } from '../../protocol/transport/index.js';
import { adminSubject } from '../../protocol/wire/index.js';
import type { RoutingTable, ShardRoute } from '../cluster-map/routing-table.js';
import type { NodeLink } from './node-link.js';

/** A node that leaves a ping unanswered for this long is skipped in favour of a node that has responded. */
const pingOverdueMs = 200;
/** No release knows this operation. Every node refuses it at once, which is the smallest response that a node gives. */
const ping = '{"op":"ping"}';

export type NodeReachabilityDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly routes: RoutingTable;
  /** The node of this process, which needs no network. */
  readonly localNodeId: NodeId | undefined;
};

export class NodeReachability {
  /** When the oldest unanswered ping and the latest ping were sent. */
  private readonly pings = new Map<NodeLink, { readonly firstSentMs: number; readonly lastSentMs: number }>();

  private isPingDenied = false;

  constructor(private readonly deps: NodeReachabilityDeps) {
    deps.bus.onError((_lane, { code, fields }) => {
      if (code !== 'DENIED') return;
      this.isPingDenied ||= [...this.pings.keys()].some(
        ({ id }) => fields.subject === deps.routes.routeSubject(adminSubject(deps.routes.map.cluster, id)),
      );
      if (this.isPingDenied) this.pings.clear();
    });
  }

  /** Whether messages to a node may cross a route between NATS servers, and NATS permits this client to ping nodes. */
  get mayCrossRoutes(): boolean {
    return !this.isPingDenied && this.deps.bus.hasSingleServer === false;
  }

  /**
   * Returns `preferredLink` if it has responded recently, and otherwise pings it. Once that ping is overdue, returns another
   * node that has responded recently. undefined: the caller must wait for the pings.
   */
  chooseProvenLink(preferredLink: NodeLink, route: ShardRoute, nowMs: number): NodeLink | undefined {
    if (this.hasRespondedRecently(preferredLink, nowMs)) return preferredLink;
    this.ping(preferredLink, nowMs);
    if (!this.isOverdue(preferredLink, nowMs)) return undefined;
    const candidates = [...route.replicas, ...this.allLinks()];
    const fallbackLink = candidates.find(
      (link) => this.hasRespondedRecently(link, nowMs) && !link.isDown(nowMs) && !link.isDoubtful(nowMs),
    );
    if (fallbackLink === undefined) for (const link of candidates) this.ping(link, nowMs);
    return fallbackLink;
  }

  /** Pings every node, and resolves when each has responded or is overdue. */
  async pingAll(): Promise<void> {
    const { clock } = this.deps;
    const links = this.allLinks();
    for (const link of links) this.ping(link, clock.nowMs());
    const isAwaited = (link: NodeLink): boolean => this.isUnanswered(link) && !this.isOverdue(link, clock.nowMs());
    while (links.some(isAwaited)) await pause(clock, sweepIntervalMs);
  }

  /** Takes overdue nodes out of the routing for a moment, and pings them again. */
  markOverdueUnreachable(nowMs: number): void {
    for (const link of this.pings.keys()) {
      if (!this.isOverdue(link, nowMs)) continue;
      this.deps.routes.onUnreachable(link, nowMs + avoidDownNodeMs);
      this.ping(link, nowMs);
    }
  }

  private allLinks(): readonly NodeLink[] {
    const { routes } = this.deps;
    return routes.map.nodes.map(({ id }) => routes.link(id));
  }

  private hasRespondedRecently(link: NodeLink, nowMs: number): boolean {
    return link.id === this.deps.localNodeId || nowMs - link.lastHeardMs < reachableForMs;
  }

  private isUnanswered(link: NodeLink): boolean {
    return link.lastHeardMs < (this.pings.get(link)?.firstSentMs ?? Number.NEGATIVE_INFINITY);
  }

  private isOverdue(link: NodeLink, nowMs: number): boolean {
    return this.isUnanswered(link) && nowMs - (this.pings.get(link)?.firstSentMs ?? nowMs) >= pingOverdueMs;
  }

  private ping(link: NodeLink, nowMs: number): void {
    const { bus, routes, localNodeId } = this.deps;
    const unansweredPing = this.isUnanswered(link) ? this.pings.get(link) : undefined;
    if (link.id === localNodeId || (unansweredPing !== undefined && nowMs - unansweredPing.lastSentMs < pingOverdueMs))
      return;
    this.pings.set(link, { firstSentMs: unansweredPing?.firstSentMs ?? nowMs, lastSentMs: nowMs });
    try {
      bus.publish('client', routes.routeSubject(adminSubject(routes.map.cluster, link.id)), Buffer.from(ping), {
        replyTo: link.probeReplyTo,
      });
    } catch (error) {
      // A closed bus is the same as a lost ping.
      if (!isRingraftError(error)) throw error;
    }
  }
}
