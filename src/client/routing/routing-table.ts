/**
 * The routing table: which node to send a key's operations to, from the cluster map and the leader hints in responses.
 *
 * Invariants:
 * 1. A map is replaced as a whole. Within one history, an older map never replaces a newer one. A map of another
 *    history (after a rollback or a new bootstrap) starts a new generation, in which earlier bucket ids, shards and
 *    indexes are meaningless.
 * 2. A leader learned from a response is replaced only because of another response, or because it is unreachable.
 * 3. A route belongs to one map. Code that keeps a route for longer than one request must refresh it with `present`.
 */
import { emptyBytes, isNodeId, type NodeId, RingraftError, type ShardId } from '../../base/index.js';
import { arcAt, regionsOf } from '../../protocol/ring/index.js';
import {
  type ClusterMap,
  type ClusterMapAnswer,
  clusterIdOf,
  compareHistories,
  encodeBranches,
  historyOf,
  isSuperseded,
  type MapBucket,
  nodeSubject,
  splitsLeaderless,
} from '../../protocol/wire/index.js';
import { NodeLink } from './node-link.js';
import type { PendingOperation } from './pending-operation.js';

export type ShardRoute = {
  readonly id: ShardId;
  /** @internal The shard with the sessions for these keys. Until a split is done, that may be the original shard. */
  readonly sessionShard: ShardId;
  readonly arcStart: number;
  readonly arcEnd: number;
  /** The target replicas, followed by the ones that are leaving. A leaving replica may lead until the move is done. */
  readonly replicas: readonly NodeLink[];
  /** The size of a majority of `replicas`, not counting those that are still being added. */
  readonly majority: number;
  leader: NodeLink | undefined;
  /** Round robin over replicas while no leader is known. */
  nextReplica: number;
};

/** A node and the shards to read from it. */
export type NodeShards = { readonly link: NodeLink; readonly routes: readonly ShardRoute[] };

export class RoutingTable {
  private readonly links: NodeLink<PendingOperation>[] = [];
  private readonly linkOf = new Map<NodeId, NodeLink<PendingOperation>>();
  private clusterMap: ClusterMap;
  private arcStarts: readonly number[] = [];
  private routes: readonly ShardRoute[] = [];
  /** The routes of the shards that the cluster was bootstrapped with. */
  private founding: readonly ShardRoute[] = [];
  private foundingStarts: readonly number[] = [];
  private buckets: ReadonlyMap<string, MapBucket> = new Map();
  /**
   * The buckets of all maps since the cluster's last rollback or new bootstrap; undefined if the client has seen
   * neither.
   */
  private ofGeneration: WeakSet<MapBucket> | undefined;
  private nextCover = 0;
  /** Incremented whenever a map shows that the cluster was rolled back or bootstrapped again. */
  generation = 0;
  /** The encoded history branches of the map, which requests carry. */
  branches = emptyBytes;
  /** Called after a new map has shown that the cluster was rolled back or bootstrapped again. */
  onNewHistory: () => void = () => {};
  /** Called when a node has returned an older map, which is ignored. */
  onOlderMap: () => void = () => {};
  /** Whether some nodes are much further away than others. */
  hasRegions = false;
  /**
   * Called when a newer map begins or ends a split, with each new shard and the shard that held its keys before.
   * `changed` has the shards between whose sessions keys have moved, or are about to.
   */
  onNewArcs: (halves: readonly (readonly [half: ShardId, whole: ShardId])[], changed?: ReadonlySet<ShardId>) => void =
    () => {};

  constructor(
    answer: ClusterMapAnswer,
    private readonly replySubject: (token: string) => string,
    readonly routeSubject: (subject: string) => string = (subject) => subject,
  ) {
    this.clusterMap = answer.map;
    this.install(answer.map);
    this.learnLeaders(answer, Number.NEGATIVE_INFINITY);
  }

  get map(): ClusterMap {
    return this.clusterMap;
  }

  get shards(): readonly ShardRoute[] {
    return this.routes;
  }

  update(answer: ClusterMapAnswer, nowMs: number): void {
    const { map } = answer;
    for (const link of this.links) link.subject = this.subjectOf(link.id);
    // Nodes that a forced recovery removed may keep running behind a partition and serve their old map.
    if (isSuperseded(map, this.clusterMap)) return;
    const knownId = clusterIdOf(this.clusterMap);
    const isOtherCluster = knownId !== undefined && knownId !== (clusterIdOf(map) ?? knownId);
    const relation = isOtherCluster ? 'forked' : compareHistories(historyOf(map), historyOf(this.clusterMap));
    if (map.epoch < this.clusterMap.epoch && relation !== 'forked') {
      this.onOlderMap();
      return;
    }
    if (relation !== 'related') this.replace(map);
    else if (map.epoch > this.clusterMap.epoch) this.install(map);
    this.learnLeaders(answer, nowMs);
  }

  /**
   * Installs the map of a cluster that was rolled back or bootstrapped again. The ids in the cached map become
   * meaningless.
   */
  replace(map: ClusterMap): void {
    checkShards(map);
    this.generation++;
    this.ofGeneration = new WeakSet();
    this.routes = [];
    this.install(map);
    this.onNewHistory();
  }

  /**
   * Whether the bucket is from before a rollback or a new bootstrap of the cluster, so that its id may now identify
   * another bucket.
   */
  isLost(bucket: MapBucket): boolean {
    return this.ofGeneration !== undefined && !this.ofGeneration.has(bucket);
  }

  /** Whether a forced recovery found no replica of the shard. */
  isRangeLost(shardId: ShardId): boolean {
    return (
      this.map.recovery !== undefined && this.map.shards.some(({ id, isLost }) => id === shardId && isLost === true)
    );
  }

  private install(map: ClusterMap): void {
    checkShards(map);
    const known = new Map(this.routes.map((route) => [route.id, route.leader]));
    const shards = [...map.shards].sort((a, b) => a.arcStart - b.arcStart);
    this.clusterMap = map;
    this.branches = encodeBranches(map);
    this.hasRegions = regionsOf(map.nodes.filter(({ region }) => region !== undefined)).length > 0;
    const before = this.routes;
    const startsBefore = this.arcStarts;
    const wholeOf = ({ arcStart }: { readonly arcStart: number }): ShardRoute | undefined =>
      before[arcAt(startsBefore, arcStart)];
    this.arcStarts = shards.map((shard) => shard.arcStart);
    this.routes = shards.map((shard) => {
      const homes = [...shard.replicas.map(({ nodeId }) => nodeId), ...shard.leaving];
      const replicas = homes.map((nodeId) => this.link(nodeId));
      const leader = known.has(shard.id) ? known.get(shard.id) : wholeOf(shard)?.leader;
      const keep = leader !== undefined && replicas.includes(leader);
      const { id, arcStart, arcEnd } = shard;
      const majority = Math.floor((replicas.length - (shard.adding ?? 0)) / 2) + 1;
      const sessionShard = (shard.isSplitting && shard.split?.from) ?? id;
      return {
        id,
        sessionShard,
        arcStart,
        arcEnd,
        replicas,
        majority,
        leader: keep ? leader : undefined,
        nextReplica: id,
      };
    });
    this.founding = this.routes.filter((_, at) => shards[at]?.split === undefined);
    this.foundingStarts = this.founding.map(({ arcStart }) => arcStart);
    const haveSessionsMoved = before.some(({ sessionShard }, at) => sessionShard !== this.routes[at]?.sessionShard);
    if (haveSessionsMoved || (before.length > 0 && !haveSameArcs(before, this.routes))) {
      const halves = this.routes.filter(({ id }) => !known.has(id));
      this.onNewArcs(
        halves.map((half) => [half.id, (wholeOf(half) as ShardRoute).id]),
        changedSessions(before, this.routes),
      );
    }
    const live = map.buckets.filter(({ isRemoved }) => !isRemoved);
    this.buckets = new Map(live.map((bucket) => [bucket.name, bucket]));
    for (const bucket of live) this.ofGeneration?.add(bucket);
  }

  private learnLeaders({ map, leaders }: ClusterMapAnswer, nowMs: number): void {
    const leaderOf = new Map(map.shards.map((shard, at) => [shard.id, leaders[at] ?? null]));
    for (const route of this.routes) {
      const leader = leaderOf.get(route.id) ?? null;
      if (leader === null || (route.leader !== undefined && !route.leader.isDown(nowMs))) continue;
      const link = this.link(leader);
      if (!link.isDown(nowMs)) route.leader = link;
    }
  }

  link(id: NodeId): NodeLink {
    let link = this.linkOf.get(id);
    if (link === undefined) {
      link = new NodeLink(id, this.subjectOf(id), this.links.length, this.replySubject);
      this.links.push(link);
      this.linkOf.set(id, link);
    }
    return link;
  }

  private subjectOf(id: NodeId): string {
    return this.routeSubject(nodeSubject(this.clusterMap.cluster, id));
  }

  /** The link of a result token `<number>-<epoch>`. */
  linkOfToken(token: string): NodeLink | undefined {
    return this.links[Number.parseInt(token, 10)];
  }

  get allLinks(): readonly NodeLink<PendingOperation>[] {
    return this.links;
  }

  bucket(name: string): MapBucket | undefined {
    return this.buckets.get(name);
  }

  routeAt(ringPosition: number): ShardRoute {
    return this.routes[arcAt(this.arcStarts, ringPosition)] as ShardRoute;
  }

  /** The shards of the bootstrap. Below feature level 15, the keys of leaderless buckets stay in them. */
  get foundingShards(): readonly ShardRoute[] {
    return this.founding;
  }

  /** The route for a key of a leaderless bucket. */
  mergingRouteAt(ringPosition: number): ShardRoute {
    return splitsLeaderless(this.clusterMap) ? this.routeAt(ringPosition) : this.foundingRouteAt(ringPosition);
  }

  foundingRouteAt(ringPosition: number): ShardRoute {
    return this.founding[arcAt(this.foundingStarts, ringPosition)] as ShardRoute;
  }

  /** The current routes for the ring ranges of `routes`, which may be from an older map. */
  present(routes: readonly ShardRoute[]): readonly ShardRoute[] {
    if (routes.every((route) => this.routeAt(route.arcStart) === route)) return routes;
    return this.routes.filter(({ arcStart }) =>
      routes.some((route) => arcStart >= route.arcStart && arcStart < route.arcEnd),
    );
  }

  /** Chooses the cached leader unless it is down, and otherwise the replicas round-robin, with `avoid` last. */
  choose(route: ShardRoute, avoid: NodeLink | undefined, nowMs: number): NodeLink | undefined {
    const { leader, replicas } = route;
    if (leader !== undefined && !leader.isDown(nowMs)) return leader;
    let fallback: NodeLink | undefined;
    for (let step = 0; step < replicas.length; step++) {
      const candidate = replicas[route.nextReplica++ % replicas.length] as NodeLink;
      if (candidate === avoid) continue;
      if (!candidate.isDown(nowMs)) return candidate;
      fallback ??= candidate;
    }
    return avoid !== undefined && !avoid.isDown(nowMs) ? avoid : (fallback ?? avoid);
  }

  /**
   * Greedy set cover: chooses few nodes that together hold replicas of all these shards, by repeatedly taking the node
   * that holds the most remaining shards. Ties rotate between calls.
   */
  cover(routes: readonly ShardRoute[], nowMs: number): readonly NodeShards[] {
    const first = this.nextCover++;
    const rank = ({ number }: NodeLink): number => (number + first) % this.links.length;
    const chosen: NodeShards[] = [];
    let left = routes;
    while (left.length > 0) {
      const held = new Map<NodeLink, ShardRoute[]>();
      for (const route of left) {
        const up = route.replicas.filter((link) => !link.isDown(nowMs));
        for (const link of up.length > 0 ? up : route.replicas) {
          const of = held.get(link);
          if (of === undefined) held.set(link, [route]);
          else of.push(route);
        }
      }
      let best: NodeShards | undefined;
      for (const [link, of] of held) {
        const isBetter = best === undefined || of.length > best.routes.length;
        const isTurn = of.length === best?.routes.length && rank(link) < rank(best.link);
        if (isBetter || isTurn) best = { link, routes: of };
      }
      if (best === undefined) throw new RingraftError('NO_LEADER', `shard ${left[0]?.id} has no replicas`);
      chosen.push(best);
      const taken = new Set(best.routes);
      left = left.filter((route) => !taken.has(route));
    }
    return chosen;
  }

  /** Handles a NOT_LEADER response from `by`. Returns whether another node is now believed to lead. */
  onNotLeader(route: ShardRoute, by: NodeLink, hint: string, nowMs: number): boolean {
    if (route.leader === by) route.leader = undefined;
    if (route.leader === undefined && isNodeId(hint)) {
      const hinted = this.link(hint);
      if (hinted !== by && !hinted.isDown(nowMs)) route.leader = hinted;
    }
    return route.leader !== undefined && !route.leader.isDown(nowMs);
  }

  onSilent(route: ShardRoute, link: NodeLink): void {
    if (route.leader === link) route.leader = undefined;
  }

  onUnreachable(link: NodeLink, downUntilMs: number): void {
    link.downUntilMs = downUntilMs;
    for (const route of this.routes) if (route.leader === link) route.leader = undefined;
  }
}

function checkShards({ shards, cluster }: ClusterMap): void {
  if (shards.length === 0) throw new RingraftError('BAD_REQUEST', `the map of cluster ${cluster} has no shards`);
}

function changedSessions(before: readonly ShardRoute[], after: readonly ShardRoute[]): ReadonlySet<ShardId> {
  const nameOf = ({ sessionShard, arcStart, arcEnd }: ShardRoute): string => `${sessionShard} ${arcStart} ${arcEnd}`;
  const [earlier, later] = [new Set(before.map(nameOf)), new Set(after.map(nameOf))];
  const changed = [...before, ...after].filter((route) => earlier.has(nameOf(route)) !== later.has(nameOf(route)));
  return new Set(changed.flatMap(({ id, sessionShard }) => [id, sessionShard]));
}

const haveSameArcs = (some: readonly ShardRoute[], others: readonly ShardRoute[]): boolean =>
  some.length === others.length &&
  some.every(({ id, arcStart }, at) => id === others[at]?.id && arcStart === others[at]?.arcStart);
