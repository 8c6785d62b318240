/**
 * Whom to ask about a key of a leaderless bucket. Every node can carry it out. Those that hold the key do it best, and the one that leads its
 * shard is asked first, so that writes from everywhere meet on one node while all is well. Where there are regions, a read goes to
 * the nearest that holds the key.
 */
import type { NodeId } from '../../base/index.js';
import type { NodeLink } from './node-link.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';

export class AnyNode {
  private turn = 0;

  constructor(
    private readonly routes: RoutingTable,
    /** The node of this process, if there is one: no cut lies between. */
    private readonly home: NodeId | undefined,
    /** Nobody else is asked, whatever comes of it. */
    private readonly only: NodeId | undefined,
  ) {}

  /** `last`: who was asked before, and did not help. `isOnce`: it cannot be sent again where no answer comes. */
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

  /** Whom a read asks first, of the nearest replicas; undefined: as any other operation. */
  chooseAmong(route: ShardRoute, nearest: readonly NodeLink[]): NodeLink | undefined {
    const isLeaderNear = route.leader !== undefined && nearest.includes(route.leader);
    return isLeaderNear || nearest.length === 0 ? undefined : this.oneOf(nearest);
  }

  private among(
    { leader, replicas }: ShardRoute,
    last: NodeLink | undefined,
    isThere: (link: NodeLink) => boolean,
  ): NodeLink | undefined {
    if (last === undefined && leader !== undefined && isThere(leader)) return leader;
    const home = last === undefined || this.home === undefined ? undefined : this.routes.link(this.home);
    if (home !== undefined && isThere(home)) return home;
    return this.oneOf(replicas.filter(isThere)) ?? this.oneOf(this.others(last).filter(isThere));
  }

  /** Where nobody seems to be there. */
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
