/**
 * Chooses the node that coordinates an operation on a leaderless bucket. Any node can, but the key's replicas are
 * preferred. The shard's leader is tried first, so that in a healthy cluster all writes of a key go through one node.
 * With regions, a read goes to the nearest replica.
 */
import type { NodeId } from '../../base/index.js';
import type { NodeLink } from './node-link.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';

export class AnyNode {
  private turn = 0;

  constructor(
    private readonly routes: RoutingTable,
    /** The node in this process, if any. No partition can separate it from the client. */
    private readonly home: NodeId | undefined,
    /** If set, all operations go to this node, even when it fails. */
    private readonly only: NodeId | undefined,
  ) {}

  /**
   * `last`: the node of the previous, failed attempt. `isOnce`: the operation cannot be retried if it gets no response.
   */
  choose(route: ShardRoute, last: NodeLink | undefined, nowMs: number, isOnce = false): NodeLink | undefined {
    if (this.only !== undefined) return this.routes.link(this.only);
    const isThere = (link: NodeLink): boolean =>
      link !== last && !link.isDown(nowMs) && !(link.isMute && link.isSilent(nowMs));
    const isCertain = (link: NodeLink): boolean => isThere(link) && !link.isDoubtful(nowMs);
    return (
      (isOnce ? this.among(route, last, isCertain) : undefined) ??
      this.among(route, last, isThere) ??
      this.any(last, nowMs)
    );
  }

  /** Chooses the first node for a read among the nearest replicas. undefined: use `choose`. */
  chooseAmong(route: ShardRoute, nearest: readonly NodeLink[]): NodeLink | undefined {
    const isLeaderNear = route.leader !== undefined && nearest.includes(route.leader);
    return isLeaderNear || nearest.length === 0 ? undefined : this.oneOf(nearest);
  }

  private among(
    { leader, replicas }: ShardRoute,
    last: NodeLink | undefined,
    isThere: (link: NodeLink) => boolean,
  ): NodeLink | undefined {
    // A client that uses only leaderless buckets may never learn the leader. Taking turns would reorder a key's writes.
    const first = leader ?? replicas[0];
    if (last === undefined && first !== undefined && isThere(first)) return first;
    const home = last === undefined || this.home === undefined ? undefined : this.routes.link(this.home);
    if (home !== undefined && isThere(home)) return home;
    return this.oneOf(replicas.filter(isThere)) ?? this.oneOf(this.others(last).filter(isThere));
  }

  /** The last resort when no node seems reachable. */
  private any(last: NodeLink | undefined, nowMs: number): NodeLink | undefined {
    const others = this.others(last);
    return this.oneOf(others.filter((link) => !link.isDown(nowMs))) ?? this.oneOf(others) ?? last;
  }

  private others(last: NodeLink | undefined): readonly NodeLink[] {
    return this.routes.map.nodes.map(({ id }) => this.routes.link(id)).filter((link) => link !== last);
  }

  private oneOf(links: readonly NodeLink[]): NodeLink | undefined {
    return links[this.turn++ % links.length];
  }
}
