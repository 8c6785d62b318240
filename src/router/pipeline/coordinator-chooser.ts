/**
 * Chooses the node that coordinates an operation on a leaderless bucket. Any node can, but the key's replicas are
 * preferred. The shard's leader is tried first, so that in a healthy cluster all writes of a key go through one node.
 * With regions, a read goes to the nearest replica.
 */
import type { NodeId } from '../../base/index.js';
import type { RoutingTable, ShardRoute } from '../cluster-map/routing-table.js';
import type { NodeLink } from '../links/node-link.js';

export class CoordinatorChooser {
  private roundRobinCounter = 0;

  constructor(
    private readonly routes: RoutingTable,
    /** The node in this process, if any. No partition can separate it from the client. */
    private readonly localNodeId: NodeId | undefined,
    /** If set, all operations go to this node, even when it fails. */
    private readonly pinnedNodeId: NodeId | undefined,
  ) {}

  /**
   * `previousLink`: the node of the previous, failed attempt. `isSingleAttempt`: the operation cannot be retried if it gets no response.
   */
  choose(
    route: ShardRoute,
    previousLink: NodeLink | undefined,
    nowMs: number,
    isSingleAttempt = false,
  ): NodeLink | undefined {
    if (this.pinnedNodeId !== undefined) return this.routes.link(this.pinnedNodeId);
    const isReachable = (link: NodeLink): boolean =>
      link !== previousLink && !link.isDown(nowMs) && !(link.isMute && link.isSilent(nowMs));
    const isSurelyReachable = (link: NodeLink): boolean => isReachable(link) && !link.isDoubtful(nowMs);
    return (
      (isSingleAttempt ? this.chooseMatching(route, previousLink, isSurelyReachable) : undefined) ??
      this.chooseMatching(route, previousLink, isReachable) ??
      this.chooseFallback(previousLink, nowMs)
    );
  }

  /** Chooses the first node for a read among the nearest replicas. undefined: use `choose`. */
  chooseNearest(route: ShardRoute, nearest: readonly NodeLink[]): NodeLink | undefined {
    const isLeaderNear = route.leader !== undefined && nearest.includes(route.leader);
    return isLeaderNear || nearest.length === 0 ? undefined : this.pickRoundRobin(nearest);
  }

  private chooseMatching(
    { leader, replicas }: ShardRoute,
    previousLink: NodeLink | undefined,
    isReachable: (link: NodeLink) => boolean,
  ): NodeLink | undefined {
    // A client that uses only leaderless buckets may never learn the leader. Taking turns would reorder a key's writes.
    const preferredLink = leader ?? replicas[0];
    if (previousLink === undefined && preferredLink !== undefined && isReachable(preferredLink)) return preferredLink;
    const localLink =
      previousLink === undefined || this.localNodeId === undefined ? undefined : this.routes.link(this.localNodeId);
    if (localLink !== undefined && isReachable(localLink)) return localLink;
    return (
      this.pickRoundRobin(replicas.filter(isReachable)) ??
      this.pickRoundRobin(this.otherLinks(previousLink).filter(isReachable))
    );
  }

  /** The last resort when no node seems reachable. */
  private chooseFallback(previousLink: NodeLink | undefined, nowMs: number): NodeLink | undefined {
    const otherLinks = this.otherLinks(previousLink);
    return (
      this.pickRoundRobin(otherLinks.filter((link) => !link.isDown(nowMs))) ??
      this.pickRoundRobin(otherLinks) ??
      previousLink
    );
  }

  private otherLinks(previousLink: NodeLink | undefined): readonly NodeLink[] {
    return this.routes.map.nodes.map(({ id }) => this.routes.link(id)).filter((link) => link !== previousLink);
  }

  private pickRoundRobin(links: readonly NodeLink[]): NodeLink | undefined {
    return links[this.roundRobinCounter++ % links.length];
  }
}
