/**
 * Invariants of a self-managed cluster, checked after every event in addition to those of `checks.ts`:
 *
 * 1. The cluster map has one history: the system shard takes one change per epoch, each change matches its description,
 *    and a cluster is bootstrapped once. Every node's map is from that history, and its epoch never decreases within an
 *    incarnation.
 * 2. Every map is valid, and the manager never starts more concurrent moves than allowed.
 * 3. A replica is removed only after its shard has committed a membership in which it does not vote or, if its state is
 *    damaged, one whose first learner is its successor on that node (`successors.ts`).
 * 4. A removed replica never returns, and replica ids are never reused.
 * 5. A majority of every committed membership exists: it was neither removed nor lost with its disks.
 * 6. The feature level never decreases. No log has an entry of a level that its node does not support or that its
 *    directory is not marked for. When the map names a level, every node with a replica supports it and is marked for
 *    it.
 * 7. A node creates a replica only after it has saved a map that places the shard on it.
 */
import { isDeepStrictEqual } from 'node:util';
import { type NodeId, type ReplicaId, type ShardId, systemShardId } from '../../src/base/index.js';
import { applyChange, checkMap } from '../../src/node/cluster/map-changes.js';
import { foundingRecords, historyOfRecords, mapOfRecords } from '../../src/node/cluster/map-records.js';
import { stuckAfterFaultMs } from '../../src/node/cluster/move-watch.js';
import { isMoving, movesInFlight } from '../../src/node/cluster/planning.js';
import { isLeaderlessGroup } from '../../src/node/leaderless/index.js';
import type { Host } from '../../src/node/multiraft/index.js';
import { isPlacedOn } from '../../src/node/multiraft/map/local-map.js';
import {
  allShards,
  type ClusterMap,
  CommandKind,
  decodeCommandBatch,
  generationOf,
  levelOf,
  type MapChange,
  type MapShard,
  movesOfShard,
  type NodeCondition,
} from '../../src/protocol/wire/index.js';
import { type Configuration, type Entry, EntryType } from '../../src/raft/index.js';
import type { Wal } from '../../src/storage/wal/index.js';
import { type Checks, Violation } from './checks.js';
import { imageOf } from './image.js';

/** The highest feature level that a node can handle. */
export type LevelLimit = (node: NodeId) => number;

const nameOf = (shardId: ShardId, id: ReplicaId): string => `${shardId}:${id}`;

export class ClusterChecks {
  /** Each node with each shard that one of its saved maps has placed on it. */
  private readonly savedPlacements = new Set<string>();
  private readonly records = new Map<string, string>();
  /** All maps, oldest first. */
  private readonly maps: ClusterMap[] = [];
  /** The map of a forced recovery, until the system shard has it. */
  private recovered: ClusterMap | undefined;
  readonly changes: MapChange[] = [];
  private readonly seen = new WeakMap<Host, ClusterMap>();
  /** The node whose log durably holds each replica, by shard and replica id. */
  private readonly homes = new Map<string, NodeId>();
  /** The replicas that were removed from their node's log. */
  private readonly removed = new Set<string>();
  /** Nodes that run on an older copy of their disk. Their logs bring removed replicas back, and they discard voters. */
  readonly olderDisks = new Set<NodeId>();
  /** When each shard's entry in the map last changed. */
  private readonly changedMs = new Map<ShardId, number>();
  private configurations = 0;
  /** The maximum number of concurrent replica moves seen. */
  mostMoves = 0;

  constructor(
    private readonly nowMs: () => number,
    private readonly checks: Checks,
    private readonly onChange: (change: MapChange, map: ClusterMap) => void,
    private readonly levelLimit: LevelLimit,
  ) {
    checks.onCommitted = (shardId, entry) => this.onCommitted(shardId, entry);
  }

  /** The newest map, or undefined before bootstrap. */
  get map(): ClusterMap | undefined {
    return this.maps[this.maps.length - 1];
  }

  /** Returns a function that restores the checker's present state, for a cluster whose disks are rolled back. */
  image(): () => void {
    return imageOf([this.records, this.maps, this.changes, this.homes, this.removed]);
  }

  /** The records of the system shard are whatever its chosen replica had, until the manager has written this map over them. */
  enterGeneration(map: ClusterMap): void {
    this.checks.generation = generationOf(map);
    this.recovered = map;
    this.maps.push(map);
    this.onChange({ epoch: map.epoch, atMs: 0, kind: 'recovered', summary: `generation ${generationOf(map)}` }, map);
  }

  private onRecoveryWritten(recovered: ClusterMap): void {
    if (generationOf(JSON.parse(this.records.get('cluster') as string)) < generationOf(recovered)) return;
    this.recovered = undefined;
    this.records.clear();
    for (const { key, value } of foundingRecords(
      recovered,
      { epoch: recovered.epoch, atMs: 0, kind: 'recovered', summary: '' },
      256,
    ).flat())
      this.records.set(key, value as string);
  }

  private onCommitted(shardId: ShardId, entry: Entry): void {
    if (shardId !== systemShardId || entry.type !== EntryType.Normal) return;
    let isWhole = false;
    for (const { kind, key, value } of decodeCommandBatch(entry.data).commands) {
      const name = key.toString();
      if (kind === CommandKind.Delete) this.records.delete(name);
      else this.records.set(name, value.toString());
      if (name === 'cluster') isWhole = true;
    }
    if (!isWhole) return;
    if (this.recovered === undefined) this.onMapWritten();
    else this.onRecoveryWritten(this.recovered);
  }

  private onMapWritten(): void {
    const map = mapOfRecords(this.records);
    const change = historyOfRecords(this.records).at(-1);
    const before = this.map;
    if (map === undefined || change === undefined) throw new Violation('map history', 'a map without a record of it');
    if (map.epoch !== (before?.epoch ?? 0) + 1 || change.epoch !== map.epoch) {
      const text = `epoch ${map.epoch} (${change.kind}) follows ${before?.epoch ?? 0}`;
      throw new Violation('map history', text);
    }
    if ((change.kind === 'founded') !== (before === undefined)) {
      throw new Violation('map history', `epoch ${map.epoch} is ${change.kind}`);
    }
    checkMap(map);
    if (before !== undefined) {
      if (!isDeepStrictEqual(applyChange(before, change), map)) {
        throw new Violation('map history', `change ${change.epoch} does not lead to the map of its epoch`);
      }
      this.checkMoves(before, map, change);
      this.checkLevel(before, map);
    }
    this.maps.push(map);
    this.changes.push(change);
    this.onChange(change, map);
  }

  private checkLevel(before: ClusterMap, map: ClusterMap): void {
    const level = levelOf(map);
    if (level < levelOf(before)) throw new Violation('level', `it fell from ${levelOf(before)} to ${level}`);
    if (level === levelOf(before)) return;
    const holders = new Set([...this.homes].flatMap(([name, node]) => (this.removed.has(name) ? [] : [node])));
    for (const { id } of map.nodes) {
      const limit = this.levelLimit(id);
      if (holders.has(id) && limit < level)
        throw new Violation('level', `it is ${level}, and ${id} is ready for ${limit}`);
    }
  }

  private checkMoves(before: ClusterMap, map: ClusterMap, { kind, summary }: MapChange): void {
    for (const shard of allShards(map)) {
      // A shard keeps its replica count until its turn to be resized.
      const had = allShards(before).find(({ id }) => id === shard.id)?.replicas.length;
      const isWaiting =
        (map.settings.replication !== undefined || map.recovery !== undefined) &&
        shard.replicas.length === (had ?? shard.replicas.length);
      if (shard.replicas.length !== map.replication && !isWaiting) {
        throw new Violation('map', `shard ${shard.id} is to have ${shard.replicas.length} replicas`);
      }
    }
    const moves = movesInFlight(map);
    this.mostMoves = Math.max(this.mostMoves, moves);
    for (const { id, epoch } of allShards(map)) if (epoch === map.epoch) this.changedMs.set(id, this.nowMs());
    if (kind !== 'moveBegan' || summary.endsWith('on request')) return;
    const was = new Set(allShards(before).flatMap((shard) => (isMoving(shard) ? [shard.id] : [])));
    // The map does not show which moves are stuck, but a recent one cannot be. A manager's clock may run fast.
    const isRecent = ({ id }: MapShard): boolean =>
      this.nowMs() - (this.changedMs.get(id) ?? 0) < 0.8 * stuckAfterFaultMs;
    const recent = allShards(map).filter(isMoving).filter(isRecent);
    const leaves = ({ leaving }: MapShard, ...conditions: NodeCondition[]): boolean =>
      map.nodes.some(({ id, condition }) => leaving.includes(id) && conditions.includes(condition));
    // A move in progress may be redirected, and a single shard may exceed the limit on its own.
    const begun = recent.filter(({ id }) => !was.has(id));
    if (begun.length === 0) return;
    // Repairs count only each other. A move off a draining node is one if that node is unreachable.
    const mayBeRepairs = begun.some((shard) => leaves(shard, 'down', 'draining'));
    const counted = mayBeRepairs ? recent.filter((shard) => leaves(shard, 'down')) : recent;
    const count = counted.reduce((sum, shard) => sum + movesOfShard(shard), 0);
    if (count <= map.settings.maxMoves || counted.length === 1) return;
    throw new Violation('moves', `${count} replicas are on their way, ${map.settings.maxMoves} may be: ${summary}`);
  }

  observe(node: string, host: Host): void {
    const map = host.maps.current;
    const last = this.seen.get(host);
    if (last === map) return;
    this.seen.set(host, map);
    if (map.epoch < (last?.epoch ?? 0)) {
      throw new Violation('map history', `${node}: epoch ${last?.epoch} fell to ${map.epoch}`);
    }
    const isIt = (known: ClusterMap): boolean => known.epoch === map.epoch && isDeepStrictEqual(map, known);
    if (map.epoch > 0 && !this.maps.some(isIt)) {
      throw new Violation('map history', `${node} has a map of epoch ${map.epoch} that never was`);
    }
  }

  /** Checks after every event that the members of every shard still exist. */
  afterEvent(): void {
    if (this.checks.configurations === this.configurations) return;
    this.configurations = this.checks.configurations;
    this.checkMajorities();
  }

  private checkMajorities(): void {
    for (const shard of this.map === undefined ? [] : allShards(this.map)) {
      const membership = this.checks.membership(shard.id);
      if (membership === undefined) continue;
      const { nodes = {} } = membership;
      const lost = [...membership.voters, ...membership.outgoing].find((id) => nodes[id] === undefined);
      if (lost !== undefined) throw new Violation('membership', `shard ${shard.id}: nobody knows where ${lost} lives`);
      for (const side of [membership.voters, membership.outgoing]) {
        const gone = side.filter((id) => this.removed.has(nameOf(shard.id, id)));
        if (side.length === 0 || 2 * (side.length - gone.length) > side.length) continue;
        throw new Violation('majority', `of the voters ${side} of shard ${shard.id}, ${gone} are gone`);
      }
    }
  }

  /** Counts the replicas on the wiped node as removed, and checks that the majorities remain. */
  onWiped(node: NodeId): void {
    for (const [name, home] of this.homes) if (home === node) this.removed.add(name);
    this.checkMajorities();
  }

  /** Whether every shard has a stable membership and would keep a majority without this node's replicas. */
  maySpare(node: NodeId): boolean {
    return (this.map === undefined ? [] : allShards(this.map)).every((shard) => {
      const membership = this.checks.membership(shard.id);
      if (membership === undefined) return false;
      return [membership.voters, membership.outgoing].every((side) => {
        const left = side.filter((id) => {
          const name = nameOf(shard.id, id);
          // A voter of a split half may never have started.
          const isThere = shard.split === undefined || this.homes.has(name);
          return isThere && this.homes.get(name) !== node && !this.removed.has(name);
        });
        return side.length === 0 || 2 * left.length > side.length;
      });
    });
  }

  private votes(configuration: Configuration | undefined, id: ReplicaId): boolean {
    return configuration !== undefined && [...configuration.voters, ...configuration.outgoing].includes(id);
  }

  /** Whether the membership reserves a place on this node for a replica that does not exist yet. */
  private hasSuccessorOn(node: NodeId, shardId: ShardId): boolean {
    const { learners = [], nodes = {} } = this.checks.membership(shardId) ?? {};
    const [first] = learners;
    return first !== undefined && nodes[first] === node && !this.homes.has(nameOf(shardId, first));
  }

  onMapSaved(node: NodeId, map: ClusterMap): void {
    for (const shard of allShards(map)) if (isPlacedOn(shard, node)) this.savedPlacements.add(`${node} ${shard.id}`);
  }

  /** Wraps a node's log to observe which replicas are created and removed. */
  watchLog(node: NodeId, wal: Wal): Wal {
    const held = new Map<ShardId, ReplicaId>();
    for (const [shardId, { replicaId, damage }] of wal.recovered) {
      // A damaged replica never takes part again, and the unreadable record may be that of its removal.
      if (damage !== undefined || isLeaderlessGroup(shardId)) continue;
      if (this.removed.has(nameOf(shardId, replicaId)) && !this.olderDisks.has(node)) {
        throw new Violation('removed replica', `${node} brings ${replicaId} of shard ${shardId} back`);
      }
      held.set(shardId, replicaId);
      this.homes.set(nameOf(shardId, replicaId), node);
    }
    let news: (() => void)[] = [];
    const { appendGroup, appendEntries, appendTombstone, commit } = wal;
    wal.appendEntries = (shardId, entries, commitIndex) => {
      // Leaderless replicas have their own entry format.
      for (const { type, data, index } of isLeaderlessGroup(shardId) ? [] : entries) {
        const level = type === EntryType.Normal ? decodeCommandBatch(data).featureLevel : 0;
        if (level <= this.levelLimit(node)) continue;
        throw new Violation(
          'level',
          `entry ${index} of shard ${shardId} has level ${level}; ${node} is not ready for it`,
        );
      }
      appendEntries.call(wal, shardId, entries, commitIndex);
    };
    wal.appendGroup = (shardId, replicaId, snapshot) => {
      const name = nameOf(shardId, replicaId);
      // Leaderless replicas have the same id on every node, and may start over at any time.
      if (isLeaderlessGroup(shardId)) {
        appendGroup.call(wal, shardId, replicaId, snapshot);
        return;
      }
      const other = this.homes.get(name);
      if ((other !== undefined || this.removed.has(name)) && !this.olderDisks.has(node)) {
        throw new Violation('replica id', `${node} begins ${replicaId} of shard ${shardId}, which was on ${other}`);
      }
      // The replica of a new half may follow from the parent's log alone.
      const isHalf = this.map?.shards.find(({ id }) => id === shardId)?.split !== undefined;
      if (!isHalf && !this.savedPlacements.has(`${node} ${shardId}`)) {
        throw new Violation('saved map', `${node} creates a replica of shard ${shardId} before saving a map with it`);
      }
      held.set(shardId, replicaId);
      news.push(() => this.homes.set(name, node));
      appendGroup.call(wal, shardId, replicaId, snapshot);
    };
    wal.appendTombstone = (shardId) => {
      const id = held.get(shardId);
      const isVoter = id !== undefined && this.votes(this.checks.membership(shardId), id);
      if (isVoter && !this.hasSuccessorOn(node, shardId) && !this.olderDisks.has(node)) {
        throw new Violation('removed replica', `${node} removes ${id} of shard ${shardId}, which votes`);
      }
      held.delete(shardId);
      if (id !== undefined) news.push(() => this.removed.add(nameOf(shardId, id)));
      appendTombstone.call(wal, shardId);
    };
    wal.commit = (callback) => {
      const durable = news;
      news = [];
      commit.call(wal, (error) => {
        if (error === undefined) for (const note of durable) note();
        callback(error);
      });
    };
    return wal;
  }
}
