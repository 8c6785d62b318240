/**
 * Which nodes the direct client can reach right now. A nats-server goes on sending messages into a route that a partition has silenced, so
 * only a response proves a path. A request that cannot be repeated, or whose loss takes long to notice, goes to a node that has responded.
 *
 * Invariant: a node that responds to operations at least every `provenMs` is never pinged.
 */
import { type Clock, isRingraftError, type NodeId, pause } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { adminSubject } from '../../protocol/wire/index.js';
import { downMs, provenMs, sweepIntervalMs } from '../core/index.js';
import type { NodeLink } from './node-link.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';

/** A node that leaves a ping unanswered for this long is skipped in favour of a node that has responded. */
const overdueMs = 200;
/** No release knows this operation. Every node refuses it at once, which is the smallest response that a node gives. */
const ping = '{"op":"ping"}';

export type PresenceParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly routes: RoutingTable;
  /** The node of this process, which needs no network. */
  readonly home: NodeId | undefined;
};

export class Presence {
  /** When the oldest unanswered ping and the latest ping were sent. */
  private readonly pings = new Map<NodeLink, { readonly firstMs: number; readonly lastMs: number }>();

  private isDenied = false;

  constructor(private readonly parts: PresenceParts) {
    parts.bus.onError((_lane, { code, fields }) => {
      if (code !== 'DENIED') return;
      this.isDenied ||= [...this.pings.keys()].some(
        ({ id }) => fields.subject === parts.routes.routeSubject(adminSubject(parts.routes.map.cluster, id)),
      );
      if (this.isDenied) this.pings.clear();
    });
  }

  /** Whether messages to a node may cross a route between NATS servers, and NATS permits this client to ping nodes. */
  get hasRoutes(): boolean {
    return !this.isDenied && this.parts.bus.hasSingleServer === false;
  }

  /**
   * Returns `wanted` if it has responded recently, and otherwise pings it. Once that ping is overdue, returns another
   * node that has responded recently. undefined: the caller must wait for the pings.
   */
  proven(wanted: NodeLink, route: ShardRoute, nowMs: number): NodeLink | undefined {
    if (this.isProven(wanted, nowMs)) return wanted;
    this.ping(wanted, nowMs);
    if (!this.isOverdue(wanted, nowMs)) return undefined;
    const all = [...route.replicas, ...this.allLinks()];
    const other = all.find((link) => this.isProven(link, nowMs) && !link.isDown(nowMs) && !link.isDoubtful(nowMs));
    if (other === undefined) for (const link of all) this.ping(link, nowMs);
    return other;
  }

  /** Pings every node, and resolves when each has responded or is overdue. */
  async pingAll(): Promise<void> {
    const { clock } = this.parts;
    const links = this.allLinks();
    for (const link of links) this.ping(link, clock.nowMs());
    const isAwaited = (link: NodeLink): boolean => this.isUnanswered(link) && !this.isOverdue(link, clock.nowMs());
    while (links.some(isAwaited)) await pause(clock, sweepIntervalMs);
  }

  /** Takes overdue nodes out of the routing for a moment, and pings them again. */
  avoidOverdue(nowMs: number): void {
    for (const link of this.pings.keys()) {
      if (!this.isOverdue(link, nowMs)) continue;
      this.parts.routes.onUnreachable(link, nowMs + downMs);
      this.ping(link, nowMs);
    }
  }

  private allLinks(): readonly NodeLink[] {
    const { routes } = this.parts;
    return routes.map.nodes.map(({ id }) => routes.link(id));
  }

  private isProven(link: NodeLink, nowMs: number): boolean {
    return link.id === this.parts.home || nowMs - link.lastHeardMs < provenMs;
  }

  private isUnanswered(link: NodeLink): boolean {
    return link.lastHeardMs < (this.pings.get(link)?.firstMs ?? Number.NEGATIVE_INFINITY);
  }

  private isOverdue(link: NodeLink, nowMs: number): boolean {
    return this.isUnanswered(link) && nowMs - (this.pings.get(link)?.firstMs ?? nowMs) >= overdueMs;
  }

  private ping(link: NodeLink, nowMs: number): void {
    const { bus, routes, home } = this.parts;
    const earlier = this.isUnanswered(link) ? this.pings.get(link) : undefined;
    if (link.id === home || (earlier !== undefined && nowMs - earlier.lastMs < overdueMs)) return;
    this.pings.set(link, { firstMs: earlier?.firstMs ?? nowMs, lastMs: nowMs });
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
