/**
 * Invariants of a self-managed cluster, checked after every event in addition to those of `raft-checks.ts`:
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
import { type NodeId, type ReplicaId, type ShardId, systemShardId } from '../../../src/base/index.js';
import { applyChange, assertMapInvariants } from '../../../src/node/cluster/map/map-changes.js';
import { foundingRecords, historyOfRecords, mapOfRecords } from '../../../src/node/cluster/map/map-records.js';
import { stuckAfterFaultMs } from '../../../src/node/cluster/placement/move-watch.js';
import { movesInFlight } from '../../../src/node/cluster/placement/planning.js';
import { isLeaderlessGroup } from '../../../src/node/leaderless/index.js';
import type { Host } from '../../../src/node/multiraft/index.js';
import { isPlacedOn } from '../../../src/node/multiraft/map/local-map.js';
import {
  allShards,
  type ClusterMap,
  CommandKind,
  decodeCommandBatch,
  featureLevelOf,
  generationOf,
  isMoving,
  type MapChange,
  type MapShard,
  type NodeCondition,
  pendingMoveCount,
} from '../../../src/protocol/wire/index.js';
import { type Configuration, EntryType, type RaftEntry } from '../../../src/raft/index.js';
import type { Wal } from '../../../src/storage/wal/index.js';
import { imageOf } from '../world/disk-image.js';
import { type RaftChecks, Violation } from './raft-checks.js';

/** The highest feature level that a node can handle. */
export type LevelLimit = (node: NodeId) => number;

const replicaKeyOf = (shardId: ShardId, id: ReplicaId): string => `${shardId}:${id}`;

export class ClusterChecks {
  /** Each node with each shard that one of its saved maps has placed on it. */
  private readonly savedPlacements = new Set<string>();
  private readonly records = new Map<string, string>();
  /** All maps, oldest first. */
  private readonly maps: ClusterMap[] = [];
  /** The map of a forced recovery, until the system shard has it. */
  private recoveredMap: ClusterMap | undefined;
  readonly changes: MapChange[] = [];
  private readonly lastMapByHost = new WeakMap<Host, ClusterMap>();
  /** The node whose log durably holds each replica, by shard and replica id. */
  private readonly nodeByReplica = new Map<string, NodeId>();
  /** The replicas that were removed from their node's log. */
  private readonly removedReplicas = new Set<string>();
  /** Nodes that run on an older copy of their disk. Their logs bring removed replicas back, and they discard voters. */
  readonly rolledBackNodes = new Set<NodeId>();
  /** When each shard's entry in the map last changed. */
  private readonly changedAtMs = new Map<ShardId, number>();
  private checkedConfigurationCount = 0;
  /** The maximum number of concurrent replica moves seen. */
  maxConcurrentMoves = 0;
  /** Set while a scenario rewrites the present map in the system shard. It converts a map to the new format. */
  pendingRewrite: ((map: ClusterMap) => ClusterMap) | undefined;

  constructor(
    private readonly nowMs: () => number,
    private readonly checks: RaftChecks,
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
  takeImage(): () => void {
    return imageOf([this.records, this.maps, this.changes, this.nodeByReplica, this.removedReplicas]);
  }

  /** The records of the system shard are whatever its chosen replica had, until the manager has written this map over them. */
  enterGeneration(map: ClusterMap): void {
    this.checks.generation = generationOf(map);
    this.recoveredMap = map;
    this.maps.push(map);
    this.onChange({ epoch: map.epoch, atMs: 0, kind: 'recovered', summary: `generation ${generationOf(map)}` }, map);
  }

  private onRecoveryWritten(recoveredMap: ClusterMap): void {
    if (generationOf(JSON.parse(this.records.get('cluster') as string)) < generationOf(recoveredMap)) return;
    this.recoveredMap = undefined;
    this.records.clear();
    for (const { key, value } of foundingRecords(
      recoveredMap,
      { epoch: recoveredMap.epoch, atMs: 0, kind: 'recovered', summary: '' },
      256,
    ).flat())
      this.records.set(key, value as string);
  }

  private onCommitted(shardId: ShardId, entry: RaftEntry): void {
    if (shardId !== systemShardId || entry.type !== EntryType.Normal) return;
    let isMapComplete = false;
    for (const { kind, key, value } of decodeCommandBatch(entry.data).commands) {
      const recordKey = key.toString();
      if (kind === CommandKind.Delete) this.records.delete(recordKey);
      else this.records.set(recordKey, value.toString());
      if (recordKey === 'cluster') isMapComplete = true;
    }
    if (!isMapComplete) return;
    if (this.pendingRewrite !== undefined) this.onMapRewritten(this.pendingRewrite);
    else if (this.recoveredMap === undefined) this.onMapWritten();
    else this.onRecoveryWritten(this.recoveredMap);
  }

  private onMapRewritten(rewrite: (map: ClusterMap) => ClusterMap): void {
    this.pendingRewrite = undefined;
    this.maps.splice(0, this.maps.length, ...this.maps.map(rewrite));
  }

  private onMapWritten(): void {
    const map = mapOfRecords(this.records);
    const change = historyOfRecords(this.records).at(-1);
    const previousMap = this.map;
    if (map === undefined || change === undefined) throw new Violation('map history', 'a map without a record of it');
    if (map.epoch !== (previousMap?.epoch ?? 0) + 1 || change.epoch !== map.epoch) {
      const text = `epoch ${map.epoch} (${change.kind}) follows ${previousMap?.epoch ?? 0}`;
      throw new Violation('map history', text);
    }
    if ((change.kind === 'founded') !== (previousMap === undefined)) {
      throw new Violation('map history', `epoch ${map.epoch} is ${change.kind}`);
    }
    assertMapInvariants(map);
    if (previousMap !== undefined) {
      if (!isDeepStrictEqual(applyChange(previousMap, change), map)) {
        throw new Violation('map history', `change ${change.epoch} does not lead to the map of its epoch`);
      }
      this.checkMoves(previousMap, map, change);
      this.checkLevel(previousMap, map);
    }
    this.maps.push(map);
    this.changes.push(change);
    this.onChange(change, map);
  }

  private checkLevel(previousMap: ClusterMap, map: ClusterMap): void {
    const level = featureLevelOf(map);
    if (level < featureLevelOf(previousMap))
      throw new Violation('level', `it fell from ${featureLevelOf(previousMap)} to ${level}`);
    if (level === featureLevelOf(previousMap)) return;
    const replicaNodes = new Set(
      [...this.nodeByReplica].flatMap(([replicaKey, node]) => (this.removedReplicas.has(replicaKey) ? [] : [node])),
    );
    for (const { id } of map.nodes) {
      const limit = this.levelLimit(id);
      if (replicaNodes.has(id) && limit < level)
        throw new Violation('level', `it is ${level}, and ${id} is ready for ${limit}`);
    }
  }

  private checkMoves(previousMap: ClusterMap, map: ClusterMap, { kind, summary }: MapChange): void {
    for (const shard of allShards(map)) {
      // A shard keeps its replica count until its turn to be resized.
      const previousReplicaCount = allShards(previousMap).find(({ id }) => id === shard.id)?.replicas.length;
      const isAwaitingResize =
        (map.settings.replication !== undefined || map.recovery !== undefined) &&
        shard.replicas.length === (previousReplicaCount ?? shard.replicas.length);
      if (shard.replicas.length !== map.replication && !isAwaitingResize) {
        throw new Violation('map', `shard ${shard.id} is to have ${shard.replicas.length} replicas`);
      }
    }
    const moves = movesInFlight(map);
    this.maxConcurrentMoves = Math.max(this.maxConcurrentMoves, moves);
    for (const { id, epoch } of allShards(map)) if (epoch === map.epoch) this.changedAtMs.set(id, this.nowMs());
    if (kind !== 'moveBegan' || summary.endsWith('on request')) return;
    const alreadyMoving = new Set(allShards(previousMap).flatMap((shard) => (isMoving(shard) ? [shard.id] : [])));
    // The map does not show which moves are stuck, but a recent one cannot be. A manager's clock may run fast.
    const isRecent = ({ id }: MapShard): boolean =>
      this.nowMs() - (this.changedAtMs.get(id) ?? 0) < 0.8 * stuckAfterFaultMs;
    const recentMoves = allShards(map).filter(isMoving).filter(isRecent);
    const isLeavingNodeIn = ({ leaving }: MapShard, ...conditions: NodeCondition[]): boolean =>
      map.nodes.some(({ id, condition }) => leaving.includes(id) && conditions.includes(condition));
    // A move in progress may be redirected, and a single shard may exceed the limit on its own.
    const newMoves = recentMoves.filter(({ id }) => !alreadyMoving.has(id));
    if (newMoves.length === 0) return;
    // Repairs count only each other. A move off a draining node is one if that node is unreachable.
    const mayBeRepairs = newMoves.some((shard) => isLeavingNodeIn(shard, 'down', 'draining'));
    const countedMoves = mayBeRepairs ? recentMoves.filter((shard) => isLeavingNodeIn(shard, 'down')) : recentMoves;
    const count = countedMoves.reduce((sum, shard) => sum + pendingMoveCount(shard), 0);
    if (count <= map.settings.maxMoves || countedMoves.length === 1) return;
    throw new Violation('moves', `${count} replicas are on their way, ${map.settings.maxMoves} may be: ${summary}`);
  }

  observe(node: string, host: Host): void {
    const map = host.localMap.current;
    const lastMap = this.lastMapByHost.get(host);
    if (lastMap === map) return;
    this.lastMapByHost.set(host, map);
    if (map.epoch < (lastMap?.epoch ?? 0)) {
      throw new Violation('map history', `${node}: epoch ${lastMap?.epoch} fell to ${map.epoch}`);
    }
    const isSameMap = (knownMap: ClusterMap): boolean =>
      knownMap.epoch === map.epoch && isDeepStrictEqual(map, knownMap);
    if (map.epoch > 0 && !this.maps.some(isSameMap)) {
      throw new Violation('map history', `${node} has a map of epoch ${map.epoch} that never was`);
    }
  }

  /** Checks after every event that the members of every shard still exist. */
  afterEvent(): void {
    if (this.checks.configurationCount === this.checkedConfigurationCount) return;
    this.checkedConfigurationCount = this.checks.configurationCount;
    this.checkMajorities();
  }

  private checkMajorities(): void {
    for (const shard of this.map === undefined ? [] : allShards(this.map)) {
      const membership = this.checks.membership(shard.id);
      if (membership === undefined) continue;
      const { nodes = {} } = membership;
      const unlocatedVoter = [...membership.voters, ...membership.outgoing].find((id) => nodes[id] === undefined);
      if (unlocatedVoter !== undefined)
        throw new Violation('membership', `shard ${shard.id}: nobody knows where ${unlocatedVoter} lives`);
      for (const voterSet of [membership.voters, membership.outgoing]) {
        const removedVoters = voterSet.filter((id) => this.removedReplicas.has(replicaKeyOf(shard.id, id)));
        if (voterSet.length === 0 || 2 * (voterSet.length - removedVoters.length) > voterSet.length) continue;
        throw new Violation('majority', `of the voters ${voterSet} of shard ${shard.id}, ${removedVoters} are gone`);
      }
    }
  }

  /** Counts the replicas on the wiped node as removed, and checks that the majorities remain. */
  onWiped(node: NodeId): void {
    for (const [replicaKey, replicaNode] of this.nodeByReplica)
      if (replicaNode === node) this.removedReplicas.add(replicaKey);
    this.checkMajorities();
  }

  /** Whether every shard has a stable membership and would keep a majority without this node's replicas. */
  canLoseNode(node: NodeId): boolean {
    return (this.map === undefined ? [] : allShards(this.map)).every((shard) => {
      const membership = this.checks.membership(shard.id);
      if (membership === undefined) return false;
      return [membership.voters, membership.outgoing].every((voterSet) => {
        const remainingVoters = voterSet.filter((id) => {
          const replicaKey = replicaKeyOf(shard.id, id);
          // A voter of a split half may never have started.
          const hasStarted = shard.split === undefined || this.nodeByReplica.has(replicaKey);
          return hasStarted && this.nodeByReplica.get(replicaKey) !== node && !this.removedReplicas.has(replicaKey);
        });
        return voterSet.length === 0 || 2 * remainingVoters.length > voterSet.length;
      });
    });
  }

  private isVotingMember(configuration: Configuration | undefined, id: ReplicaId): boolean {
    return configuration !== undefined && [...configuration.voters, ...configuration.outgoing].includes(id);
  }

  /** Whether the membership reserves a place on this node for a replica that does not exist yet. */
  private hasSuccessorOn(node: NodeId, shardId: ShardId): boolean {
    const { learners = [], nodes = {} } = this.checks.membership(shardId) ?? {};
    const [firstLearner] = learners;
    return (
      firstLearner !== undefined &&
      nodes[firstLearner] === node &&
      !this.nodeByReplica.has(replicaKeyOf(shardId, firstLearner))
    );
  }

  onMapSaved(node: NodeId, map: ClusterMap): void {
    for (const shard of allShards(map)) if (isPlacedOn(shard, node)) this.savedPlacements.add(`${node} ${shard.id}`);
  }

  /** Wraps a node's log to observe which replicas are created and removed. */
  observeLog(node: NodeId, wal: Wal): Wal {
    const replicaByShard = new Map<ShardId, ReplicaId>();
    for (const [shardId, { replicaId, damage }] of wal.recoveredGroups) {
      // A damaged replica never takes part again, and the unreadable record may be that of its removal.
      if (damage !== undefined || isLeaderlessGroup(shardId)) continue;
      if (this.removedReplicas.has(replicaKeyOf(shardId, replicaId)) && !this.rolledBackNodes.has(node)) {
        throw new Violation('removed replica', `${node} brings ${replicaId} of shard ${shardId} back`);
      }
      replicaByShard.set(shardId, replicaId);
      this.nodeByReplica.set(replicaKeyOf(shardId, replicaId), node);
    }
    let pendingUpdates: (() => void)[] = [];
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
      const replicaKey = replicaKeyOf(shardId, replicaId);
      // Leaderless replicas have the same id on every node, and may start over at any time.
      if (isLeaderlessGroup(shardId)) {
        appendGroup.call(wal, shardId, replicaId, snapshot);
        return;
      }
      const existingNode = this.nodeByReplica.get(replicaKey);
      if ((existingNode !== undefined || this.removedReplicas.has(replicaKey)) && !this.rolledBackNodes.has(node)) {
        throw new Violation(
          'replica id',
          `${node} begins ${replicaId} of shard ${shardId}, which was on ${existingNode}`,
        );
      }
      // The replica of a new half may follow from the parent's log alone.
      const isChildShard = this.map?.shards.find(({ id }) => id === shardId)?.split !== undefined;
      if (!isChildShard && !this.savedPlacements.has(`${node} ${shardId}`)) {
        throw new Violation('saved map', `${node} creates a replica of shard ${shardId} before saving a map with it`);
      }
      replicaByShard.set(shardId, replicaId);
      pendingUpdates.push(() => this.nodeByReplica.set(replicaKey, node));
      appendGroup.call(wal, shardId, replicaId, snapshot);
    };
    wal.appendTombstone = (shardId) => {
      const id = replicaByShard.get(shardId);
      const isVoter = id !== undefined && this.isVotingMember(this.checks.membership(shardId), id);
      if (isVoter && !this.hasSuccessorOn(node, shardId) && !this.rolledBackNodes.has(node)) {
        throw new Violation('removed replica', `${node} removes ${id} of shard ${shardId}, which votes`);
      }
      replicaByShard.delete(shardId);
      if (id !== undefined) pendingUpdates.push(() => this.removedReplicas.add(replicaKeyOf(shardId, id)));
      appendTombstone.call(wal, shardId);
    };
    wal.commit = (callback) => {
      const durableUpdates = pendingUpdates;
      pendingUpdates = [];
      commit.call(wal, (error) => {
        if (error === undefined) for (const update of durableUpdates) update();
        callback(error);
      });
    };
    return wal;
  }
}
