/**
 * The routing table: which node to send a key's operations to, from the cluster map and the leader hints in responses.
 *
 * Invariants:
 * 1. A map is replaced as a whole. Within one history, an older map never replaces a newer one. A map of another
 *    history (after a rollback or a new bootstrap) starts a new generation, in which earlier bucket ids, shards and
 *    indexes are meaningless.
 * 2. A leader learned from a response is replaced only because of another response, because it is unreachable, or because
 *    the replica in this process has learned of another.
 * 3. A route belongs to one map. Code that keeps a route for longer than one request must refresh it with `present`.
 */
import {
  emptyBytes,
  isNodeId,
  isServedLevel,
  majorityOf,
  type NodeId,
  RingraftError,
  type ShardId,
} from '../../base/index.js';
import { arcIndexAt, regionsOf } from '../../protocol/ring/index.js';
import {
  type ClusterMap,
  type ClusterMapAnswer,
  clusterIdOf,
  compareHistories,
  encodeBranches,
  featureLevelOf,
  historyOf,
  isSupersededByRecovery,
  type MapBucket,
  nodeOperationsSubject,
} from '../../protocol/wire/index.js';
import { NodeLink } from '../links/node-link.js';
import type { PendingOperation } from '../pipeline/pending-operation.js';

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
  private readonly linksByNode = new Map<NodeId, NodeLink<PendingOperation>>();
  private clusterMap: ClusterMap;
  private arcStarts: readonly number[] = [];
  private routes: readonly ShardRoute[] = [];
  private bucketsByName: ReadonlyMap<string, MapBucket> = new Map();
  /**
   * The buckets of all maps since the cluster's last rollback or new bootstrap; undefined if the client has seen
   * neither.
   */
  private generationBuckets: WeakSet<MapBucket> | undefined;
  private tieBreakRotation = 0;
  /** Incremented whenever a map shows that the cluster was rolled back or bootstrapped again. */
  generation = 0;
  /** The encoded history branches of the map, which requests carry. */
  branches = emptyBytes;
  /** Called after a new map has shown that the cluster was rolled back or bootstrapped again. */
  onNewHistory: () => void = () => {};
  /** Called when a node has returned an older map, which is ignored. */
  onOlderMap: () => void = () => {};
  /** Whether the map's feature level permits operations on data. Otherwise the table has no buckets (level-gate.ts). */
  isServed = false;
  /** Whether some nodes are much further away than others. */
  hasRegions = false;
  /**
   * Called when a newer map begins or ends a split, with each new shard and the shard that held its keys before.
   * `changedShards` has the shards between whose sessions keys have moved, or are about to.
   */
  onNewArcs: (
    childShards: readonly (readonly [half: ShardId, whole: ShardId])[],
    changedShards?: ReadonlySet<ShardId>,
  ) => void = () => {};

  constructor(
    response: ClusterMapAnswer,
    private readonly replySubject: (token: string) => string,
    readonly routeSubject: (subject: string) => string = (subject) => subject,
  ) {
    this.clusterMap = response.map;
    this.rebuildFromMap(response.map);
    this.learnLeaders(response, Number.NEGATIVE_INFINITY);
  }

  get map(): ClusterMap {
    return this.clusterMap;
  }

  get shards(): readonly ShardRoute[] {
    return this.routes;
  }

  update(response: ClusterMapAnswer, nowMs: number): void {
    const { map } = response;
    for (const link of this.links) link.subject = this.subjectOf(link.id);
    // Nodes that a forced recovery removed may keep running behind a partition and serve their old map.
    if (isSupersededByRecovery(map, this.clusterMap)) return;
    const knownId = clusterIdOf(this.clusterMap);
    const isOtherCluster = knownId !== undefined && knownId !== (clusterIdOf(map) ?? knownId);
    const relation = isOtherCluster ? 'forked' : compareHistories(historyOf(map), historyOf(this.clusterMap));
    if (map.epoch < this.clusterMap.epoch && relation !== 'forked') {
      this.onOlderMap();
      return;
    }
    // Within one history the level never falls.
    if (relation !== 'related' || (this.isServed && !isServedLevel(featureLevelOf(map)))) this.replace(map);
    else if (map.epoch > this.clusterMap.epoch) this.rebuildFromMap(map);
    this.learnLeaders(response, nowMs);
  }

  /**
   * Installs the map of a cluster that was rolled back or bootstrapped again. The ids in the cached map become
   * meaningless.
   */
  replace(map: ClusterMap): void {
    checkShards(map);
    this.generation++;
    this.generationBuckets = new WeakSet();
    this.routes = [];
    this.rebuildFromMap(map);
    this.onNewHistory();
  }

  /**
   * Whether the bucket is from before a rollback or a new bootstrap of the cluster, so that its id may now identify
   * another bucket.
   */
  isLost(bucket: MapBucket): boolean {
    return this.generationBuckets !== undefined && !this.generationBuckets.has(bucket);
  }

  /** Whether a forced recovery found no replica of the shard. */
  isRangeLost(shardId: ShardId): boolean {
    return (
      this.map.recovery !== undefined && this.map.shards.some(({ id, isLost }) => id === shardId && isLost === true)
    );
  }

  private rebuildFromMap(map: ClusterMap): void {
    checkShards(map);
    const knownLeaders = new Map(this.routes.map((route) => [route.id, route.leader]));
    const shards = [...map.shards].sort((a, b) => a.arcStart - b.arcStart);
    this.clusterMap = map;
    this.isServed = isServedLevel(featureLevelOf(map));
    this.branches = encodeBranches(map);
    this.hasRegions = regionsOf(map.nodes.filter(({ region }) => region !== undefined)).length > 0;
    const oldRoutes = this.routes;
    const oldArcStarts = this.arcStarts;
    const parentRouteOf = ({ arcStart }: { readonly arcStart: number }): ShardRoute | undefined =>
      oldRoutes[arcIndexAt(oldArcStarts, arcStart)];
    this.arcStarts = shards.map((shard) => shard.arcStart);
    this.routes = shards.map((shard) => {
      const replicaNodes = [...shard.replicas.map(({ nodeId }) => nodeId), ...shard.leaving];
      const replicas = replicaNodes.map((nodeId) => this.link(nodeId));
      const leader = knownLeaders.has(shard.id) ? knownLeaders.get(shard.id) : parentRouteOf(shard)?.leader;
      const keepsLeader = leader !== undefined && replicas.includes(leader);
      const { id, arcStart, arcEnd } = shard;
      const majority = majorityOf(replicas.length - (shard.adding ?? 0));
      const sessionShard = (shard.isSplitting && shard.split?.from) ?? id;
      return {
        id,
        sessionShard,
        arcStart,
        arcEnd,
        replicas,
        majority,
        leader: keepsLeader ? leader : undefined,
        nextReplica: id,
      };
    });
    const haveSessionsMoved = oldRoutes.some(
      ({ sessionShard }, index) => sessionShard !== this.routes[index]?.sessionShard,
    );
    if (haveSessionsMoved || (oldRoutes.length > 0 && !haveSameArcs(oldRoutes, this.routes))) {
      const childShards = this.routes.filter(({ id }) => !knownLeaders.has(id));
      this.onNewArcs(
        childShards.map((childShard) => [childShard.id, (parentRouteOf(childShard) as ShardRoute).id]),
        shardsWithMovedSessions(oldRoutes, this.routes),
      );
    }
    const liveBuckets = this.isServed ? map.buckets.filter(({ isRemoved }) => !isRemoved) : [];
    this.bucketsByName = new Map(liveBuckets.map((bucket) => [bucket.name, bucket]));
    for (const bucket of liveBuckets) this.generationBuckets?.add(bucket);
  }

  private learnLeaders({ map, leaders }: ClusterMapAnswer, nowMs: number): void {
    const leadersByShard = new Map(map.shards.map((shard, index) => [shard.id, leaders[index] ?? null]));
    for (const route of this.routes) {
      const leader = leadersByShard.get(route.id) ?? null;
      if (leader === null || (route.leader !== undefined && !route.leader.isDown(nowMs))) continue;
      const link = this.link(leader);
      if (!link.isDown(nowMs)) route.leader = link;
    }
  }

  link(id: NodeId): NodeLink {
    let link = this.linksByNode.get(id);
    if (link === undefined) {
      link = new NodeLink(id, this.subjectOf(id), this.links.length, this.replySubject);
      this.links.push(link);
      this.linksByNode.set(id, link);
    }
    return link;
  }

  private subjectOf(id: NodeId): string {
    return this.routeSubject(nodeOperationsSubject(this.clusterMap.cluster, id));
  }

  /** The link of a result token `<number>-<epoch>`. */
  linkOfToken(token: string): NodeLink | undefined {
    return this.links[Number.parseInt(token, 10)];
  }

  get allLinks(): readonly NodeLink<PendingOperation>[] {
    return this.links;
  }

  bucket(name: string): MapBucket | undefined {
    return this.bucketsByName.get(name);
  }

  routeAt(ringPosition: number): ShardRoute {
    return this.routes[arcIndexAt(this.arcStarts, ringPosition)] as ShardRoute;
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
    const rotation = this.tieBreakRotation++;
    const rank = ({ number }: NodeLink): number => (number + rotation) % this.links.length;
    const chosen: NodeShards[] = [];
    let uncovered = routes;
    while (uncovered.length > 0) {
      const routesByLink = new Map<NodeLink, ShardRoute[]>();
      for (const route of uncovered) {
        const upLinks = route.replicas.filter((link) => !link.isDown(nowMs));
        for (const link of upLinks.length > 0 ? upLinks : route.replicas) {
          const linkRoutes = routesByLink.get(link);
          if (linkRoutes === undefined) routesByLink.set(link, [route]);
          else linkRoutes.push(route);
        }
      }
      let best: NodeShards | undefined;
      for (const [link, linkRoutes] of routesByLink) {
        const isBetter = best === undefined || linkRoutes.length > best.routes.length;
        const winsTie = linkRoutes.length === best?.routes.length && rank(link) < rank(best.link);
        if (isBetter || winsTie) best = { link, routes: linkRoutes };
      }
      if (best === undefined) throw new RingraftError('NO_LEADER', `shard ${uncovered[0]?.id} has no replicas`);
      chosen.push(best);
      const covered = new Set(best.routes);
      uncovered = uncovered.filter((route) => !covered.has(route));
    }
    return chosen;
  }

  /** Handles a NOT_LEADER response from `responder`. Returns whether another node is now believed to lead. */
  onNotLeader(route: ShardRoute, responder: NodeLink, hint: string, nowMs: number): boolean {
    if (route.leader === responder) route.leader = undefined;
    if (route.leader === undefined && isNodeId(hint)) {
      const hintedLink = this.link(hint);
      if (hintedLink !== responder && !hintedLink.isDown(nowMs)) route.leader = hintedLink;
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

function shardsWithMovedSessions(
  oldRoutes: readonly ShardRoute[],
  newRoutes: readonly ShardRoute[],
): ReadonlySet<ShardId> {
  const nameOf = ({ sessionShard, arcStart, arcEnd }: ShardRoute): string => `${sessionShard} ${arcStart} ${arcEnd}`;
  const [oldNames, newNames] = [new Set(oldRoutes.map(nameOf)), new Set(newRoutes.map(nameOf))];
  const changedRoutes = [...oldRoutes, ...newRoutes].filter(
    (route) => oldNames.has(nameOf(route)) !== newNames.has(nameOf(route)),
  );
  return new Set(changedRoutes.flatMap(({ id, sessionShard }) => [id, sessionShard]));
}

const haveSameArcs = (leftRoutes: readonly ShardRoute[], rightRoutes: readonly ShardRoute[]): boolean =>
  leftRoutes.length === rightRoutes.length &&
  leftRoutes.every(
    ({ id, arcStart }, index) => id === rightRoutes[index]?.id && arcStart === rightRoutes[index]?.arcStart,
  );
