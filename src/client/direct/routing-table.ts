/**
 * Which node to ask for which key: the cluster map, and what answers taught about leaders since.
 *
 * Invariants:
 * 1. A map replaces another one whole. Within one history an older map never replaces a newer one; a map of another history begins
 *    a new generation, in which no bucket id, shard or index of the one before means anything.
 * 2. A leader learned from an answer is only displaced by an answer, or because nobody listens there.
 * 3. A route is of one map. Who works with it for longer than a request asks for the present ones (`present`).
 */
import { emptyBytes, isNodeId, type NodeId, RingraftError, type ShardId } from '../../base/index.js';
import { arcAt, regionsOf } from '../../protocol/ring/index.js';
import {
  type ClusterMap,
  type ClusterMapAnswer,
  compareHistories,
  encodeBranches,
  historyOf,
  isSuperseded,
  type MapBucket,
  nodeSubject,
} from '../../protocol/wire/index.js';
import { NodeLink } from './node-link.js';

export type ShardRoute = {
  readonly id: ShardId;
  readonly arcStart: number;
  readonly arcEnd: number;
  /** Where replicas should be, then where some may still be: until a move is done one of those may lead. */
  readonly replicas: readonly NodeLink[];
  /** Of these; replicas that the shard is only getting do not count. */
  readonly majority: number;
  leader: NodeLink | undefined;
  /** Round robin over replicas while no leader is known. */
  nextReplica: number;
};

/** The node to ask for some shards. */
export type NodeShards = { readonly link: NodeLink; readonly routes: readonly ShardRoute[] };

export class RoutingTable {
  private readonly links: NodeLink[] = [];
  private readonly linkOf = new Map<NodeId, NodeLink>();
  private clusterMap: ClusterMap;
  private arcStarts: readonly number[] = [];
  private routes: readonly ShardRoute[] = [];
  /** Of the shards that the cluster was founded with. */
  private founding: readonly ShardRoute[] = [];
  private foundingStarts: readonly number[] = [];
  private buckets: ReadonlyMap<string, MapBucket> = new Map();
  /** The buckets of all maps since the history last changed; undefined: it never has. */
  private ofGeneration: WeakSet<MapBucket> | undefined;
  private nextCover = 0;
  /** Rises with each map of another history. */
  generation = 0;
  /** Of the map, for requests. */
  branches = emptyBytes;
  /** Told after a map of another history was installed. */
  onNewHistory: () => void = () => {};
  /** Told when a node has answered with an older map, which is ignored. */
  onOlderMap: () => void = () => {};
  /** Whether some nodes are much further away than others. */
  hasRegions = false;
  /** Told when a newer map gives shards other arcs, with each new one and the shard that had its keys. */
  onNewArcs: (halves: readonly (readonly [half: ShardId, whole: ShardId])[]) => void = () => {};

  constructor(
    answer: ClusterMapAnswer,
    private readonly replySubject: (token: string) => string,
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
    // Nodes that a forced recovery has removed may run on where they cannot hear of it.
    if (isSuperseded(map, this.clusterMap)) return;
    const relation = compareHistories(historyOf(map), historyOf(this.clusterMap));
    if (map.epoch < this.clusterMap.epoch && relation !== 'forked') {
      this.onOlderMap();
      return;
    }
    if (relation !== 'related') this.replace(map);
    else if (map.epoch > this.clusterMap.epoch) this.install(map);
    this.learnLeaders(answer, nowMs);
  }

  /** The map at hand is of a history that is lost. */
  replace(map: ClusterMap): void {
    checkShards(map);
    this.generation++;
    this.ofGeneration = new WeakSet();
    this.routes = [];
    this.install(map);
    this.onNewHistory();
  }

  /** Whether the bucket is of a history that is lost: its id may be that of another bucket now. */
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
      return { id, arcStart, arcEnd, replicas, majority, leader: keep ? leader : undefined, nextReplica: id };
    });
    this.founding = this.routes.filter((_, at) => shards[at]?.split === undefined);
    this.foundingStarts = this.founding.map(({ arcStart }) => arcStart);
    if (before.length > 0 && !haveSameArcs(before, this.routes)) {
      const halves = this.routes.filter(({ id }) => !known.has(id));
      this.onNewArcs(halves.map((half) => [half.id, (wholeOf(half) as ShardRoute).id]));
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
      const subject = nodeSubject(this.clusterMap.cluster, id);
      link = new NodeLink(id, subject, this.links.length, this.replySubject);
      this.links.push(link);
      this.linkOf.set(id, link);
    }
    return link;
  }

  /** The link of a result token `<number>-<epoch>`. */
  linkOfToken(token: string): NodeLink | undefined {
    return this.links[Number.parseInt(token, 10)];
  }

  get allLinks(): readonly NodeLink[] {
    return this.links;
  }

  bucket(name: string): MapBucket | undefined {
    return this.buckets.get(name);
  }

  routeAt(ringPosition: number): ShardRoute {
    return this.routes[arcAt(this.arcStarts, ringPosition)] as ShardRoute;
  }

  /** Leaderless buckets are not split: their keys stay with the shards that the cluster was founded with. */
  get mergingShards(): readonly ShardRoute[] {
    return this.founding;
  }

  mergingRouteAt(ringPosition: number): ShardRoute {
    return this.founding[arcAt(this.foundingStarts, ringPosition)] as ShardRoute;
  }

  /** The shards that have now what these have, or had by an older map. */
  present(routes: readonly ShardRoute[]): readonly ShardRoute[] {
    if (routes.every((route) => this.routeAt(route.arcStart) === route)) return routes;
    return this.routes.filter(({ arcStart }) =>
      routes.some((route) => arcStart >= route.arcStart && arcStart < route.arcEnd),
    );
  }

  /** Whom to ask: the leader while it is thought to be there, else the replicas in turn, `avoid` last. */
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
   * Few nodes that together have replicas of all these shards, with the shards to ask each for: the one that has the most of
   * what is left, again and again. Of those that have as many, another one comes first each time.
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

  /** `by` said that it does not lead. Returns whether another node is now thought to. */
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
  if (shards.length === 0) throw new RingraftError('BAD_REQUEST', `the map of ${cluster} has no shards`);
}

const haveSameArcs = (some: readonly ShardRoute[], others: readonly ShardRoute[]): boolean =>
  some.length === others.length &&
  some.every(({ id, arcStart }, at) => id === others[at]?.id && arcStart === others[at]?.arcStart);
