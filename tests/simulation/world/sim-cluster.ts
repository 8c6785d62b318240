/** A simulated self-managed cluster: its founding and joining nodes, and the definition of a settled cluster. */
import { isDeepStrictEqual } from 'node:util';
import { type NodeId, newestFeatureLevel, nodeId, type ShardId, systemShardId } from '../../../src/base/index.js';
import { type FailureDetectorOptions, foundingMap } from '../../../src/node/cluster/index.js';
import {
  hasReplicaOnNonUpNode,
  planMovesIgnoringSpace,
  replicaNodesOf,
  shardsWithNewLeaders,
  upNodesOf,
} from '../../../src/node/cluster/placement/planning.js';
import { isPlacedOn } from '../../../src/node/multiraft/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterSettings,
  canPackLeaders,
  featureLevelOf,
  isMoving,
  leadingNodeOf,
  type MapChange,
  type MapNode,
  type MapShard,
  type RequestedBucketSettings,
} from '../../../src/protocol/wire/index.js';
import { defaultClusterSettings, defaultRaftTimings } from '../../support/builders/maps.js';
import { CatchUpCheck } from '../checkers/catch-up-check.js';
import { ClusterChecks } from '../checkers/cluster-checks.js';
import { RaftChecks, Violation } from '../checkers/raft-checks.js';
import { Network } from './network.js';
import type { SimMachine } from './sim-disk.js';
import { SimNode, type SimNodeDeps, type SimNodeSettings } from './sim-node.js';
import type { SimWorld } from './world.js';

export type SimClusterOptions = {
  readonly founders: number;
  /** The number of spare machines, for nodes that may join. */
  readonly spares: number;
  readonly shards: number;
  readonly replication: number;
  readonly settings: SimNodeSettings;
  readonly management?: Partial<ClusterSettings>;
  /** The host and region of each founding node. */
  readonly locationOf?: (id: NodeId) => Pick<MapNode, 'host' | 'region'>;
  readonly gossip?: Partial<FailureDetectorOptions>;
  /** Called when an incarnation of a node starts serving. */
  readonly onServing?: (node: SimNode) => void;
  /** The network of an earlier cluster, whose clients live on. */
  readonly network?: Network;
  /** Default: `sim`. */
  readonly name?: string;
  /** Node ids are this letter and a number. Default: `n`. */
  readonly nodePrefix?: string;
  /** Precedes each node id in the name of its machine, for a second cluster on one network. */
  readonly machinePrefix?: string;
  readonly onStore?: SimNodeDeps['onStore'];
  /** Buckets in addition to the default one. */
  readonly buckets?: readonly ({ readonly name: string; readonly id: number } & RequestedBucketSettings)[];
};

export const clusterBucket = { name: 'default', id: 1 };

/** Scenarios ask after every event, and planning costs more than many events. */
const placementGapByMap = new WeakMap<ClusterMap, string | undefined>();

function placementUnsettledReason(map: ClusterMap): string | undefined {
  const plan = (): string | undefined => {
    const [planned] = planMovesIgnoringSpace(map);
    if (planned !== undefined) return `shard ${planned.shardId} should be on ${planned.replicaNodes}`;
    const leadingNode = leadingNodeOf(map);
    if (leadingNode !== undefined && !canPackLeaders(map)) return 'leaders should be spread';
    if (leadingNode === undefined && canPackLeaders(map) && upNodesOf(map).length === map.replication)
      return 'leaders should be packed';
    const [shard] =
      leadingNode === undefined
        ? shardsWithNewLeaders(map)
        : map.shards.filter((candidate) => replicaNodesOf(candidate)[0] !== leadingNode);
    return shard === undefined ? undefined : `shard ${shard.id} should be led elsewhere`;
  };
  if (!placementGapByMap.has(map)) placementGapByMap.set(map, plan());
  return placementGapByMap.get(map);
}

export class SimCluster {
  readonly network: Network;
  readonly checks: RaftChecks;
  readonly clusterChecks: ClusterChecks;
  readonly founders: SimNode[];
  readonly spares: SimNode[];
  /** Further machines that use the id of a node. They are checked like nodes, but are no members. */
  readonly duplicates: SimNode[] = [];
  private readonly catchUpCheck = new CatchUpCheck();
  private readonly nodeDeps: SimNodeDeps;
  readonly initialMap: ClusterMap;
  /** The permanently dead nodes. */
  readonly deadNodes = new Set<SimNode>();
  /** The dead nodes that no fault brings back. */
  readonly destroyedNodes = new Set<SimNode>();
  /** Whether an admin command placed single shards, which the manager does not undo. */
  wasShardMoved = false;
  private isDestroyed = false;
  onChange: (change: MapChange, map: ClusterMap) => void = () => {};
  onMapSaved: (map: ClusterMap) => void = () => {};
  onElection: (node: string, shardId: ShardId, term: number) => void = () => {};

  constructor(
    readonly world: SimWorld,
    options: SimClusterOptions,
    trace: SimNodeDeps['trace'],
  ) {
    this.network = options.network ?? new Network(world);
    this.checks = new RaftChecks(
      (value) => world.addToDigest(value),
      (node, shardId, term) => this.onElection(node, shardId, term),
    );
    const onChange = (change: MapChange, map: ClusterMap): void => {
      world.addToDigest(map.epoch);
      trace('map', `${change.epoch} ${change.kind}: ${change.summary}`);
      this.onChange(change, map);
    };
    this.clusterChecks = new ClusterChecks(
      () => world.nowMs,
      this.checks,
      onChange,
      (id) => this.node(id).machine.markedLevel,
    );
    const ids = Array.from({ length: options.founders + options.spares }, (_, index) =>
      nodeId(`${options.nodePrefix ?? 'n'}${index + 1}`),
    );
    const map = foundingMap({
      cluster: options.name ?? 'sim',
      shards: options.shards,
      replication: options.replication,
      nodes: ids.slice(0, options.founders).map((id) => ({ id, zone: 'z', weight: 1, ...options.locationOf?.(id) })),
      buckets: [clusterBucket, ...(options.buckets ?? [])],
      management: { ...defaultClusterSettings, ...options.management },
      raft: defaultRaftTimings,
    });
    this.initialMap = map;
    const managed = {
      originOf: (id: NodeId) =>
        ids.indexOf(id) < options.founders
          ? ({ type: 'found', map } as const)
          : ({ type: 'join', zone: 'z', weight: 1 } as const),
      observeLog: (id: NodeId, wal: Parameters<ClusterChecks['observeLog']>[1]) =>
        this.clusterChecks.observeLog(id, wal),
      onWiped: (id: NodeId) => this.clusterChecks.onWiped(id),
      onMapSaved: (id: NodeId, savedMap: ClusterMap) => {
        this.clusterChecks.onMapSaved(id, savedMap);
        this.onMapSaved(savedMap);
      },
      gossip: options.gossip ?? {},
    };
    const { network, checks } = this;
    const { settings, onServing = () => {}, onStore = () => {} } = options;
    checks.maySplit = true;
    this.nodeDeps = { world, network, checks, map, settings, trace, managed, onServing, onStore };
    const nodes = ids.map((id) => new SimNode(id, this.nodeDeps, `${options.machinePrefix ?? ''}${id}`));
    this.founders = nodes.slice(0, options.founders);
    this.spares = nodes.slice(options.founders);
    const { afterEvent } = world;
    world.afterEvent = (processName) => {
      afterEvent(processName);
      this.observe(processName);
    };
  }

  /** Adds a stopped machine with the id of `node`. Its disk is empty, a copy of the node's present disk, or the given one. */
  addDuplicate(node: SimNode, disk: 'empty' | 'cloned' | SimMachine): SimNode {
    const name = `${node.name}-${this.duplicates.length + 2}`;
    const duplicate = new SimNode(node.id, this.nodeDeps, name, typeof disk === 'string' ? undefined : disk);
    if (disk === 'cloned') node.machine.takeImage(duplicate.machine)();
    duplicate.replacedClusters = node.replacedClusters;
    this.duplicates.push(duplicate);
    return duplicate;
  }

  /** Makes the duplicate the member, and the former member a duplicate. Call it before a legitimate takeover. */
  replaceWith(duplicate: SimNode): void {
    const formerMember = this.node(duplicate.id);
    const list = this.founders.includes(formerMember) ? this.founders : this.spares;
    list[list.indexOf(formerMember)] = duplicate;
    this.duplicates[this.duplicates.indexOf(duplicate)] = formerMember;
  }

  /** Checks the node that has just run, if it is one of this cluster. */
  private observe(processName: string | undefined): void {
    if (processName === undefined) return;
    const isRunning = ({ name }: SimNode): boolean => name === processName;
    const node = this.founders.find(isRunning) ?? this.spares.find(isRunning) ?? this.duplicates.find(isRunning);
    if (node?.host === undefined) return;
    this.checks.observe(processName, node.host);
    this.catchUpCheck.observe(processName, node.host, node.diskSpace, this.checks, this.nodeDeps.world.nowMs);
    this.clusterChecks.observe(processName, node.host);
    this.clusterChecks.afterEvent();
  }

  /**
   * Takes an image of every disk. Returns a function that kills all nodes, restores the images and starts the nodes.
   */
  takeImages(): () => void {
    const { nodes, deadNodes } = this;
    const deadAtImage = [...deadNodes];
    const retiredNodes = nodes.filter(({ isRetired }) => isRetired);
    const lastMaps = nodes.map(({ lastMap }) => lastMap);
    const images = [
      this.checks.takeImage(),
      this.clusterChecks.takeImage(),
      ...nodes.map(({ machine }) => machine.takeImage()),
    ];
    return () => {
      for (const node of nodes) node.crash(true);
      for (const restoreImage of images) restoreImage();
      deadNodes.clear();
      for (const node of deadAtImage) deadNodes.add(node);
      for (const [index, node] of nodes.entries()) {
        node.lastMap = lastMaps[index];
        node.isRetired = retiredNodes.includes(node);
        node.start();
      }
    };
  }

  get nodes(): readonly SimNode[] {
    return [...this.founders, ...this.spares];
  }

  /** The cluster map in the system shard. */
  get map(): ClusterMap {
    return this.clusterChecks.map ?? this.initialMap;
  }

  node(id: string): SimNode {
    const node = this.nodes.find((candidate) => candidate.id === id);
    if (node === undefined) throw new Error(`there is no machine ${id}`);
    return node;
  }

  shardOf(shardId: ShardId): MapShard {
    const shard = allShards(this.map).find(({ id }) => id === shardId);
    if (shard === undefined) throw new Error(`there is no shard ${shardId}`);
    return shard;
  }

  /** The leader of the latest term. */
  leaderOf(shardId: ShardId): SimNode | undefined {
    let leader: SimNode | undefined;
    let term = 0;
    for (const node of this.nodes) {
      for (const { shardId: id, raft } of node.host?.replicas() ?? []) {
        if (id !== shardId || !raft.isLeader || raft.currentTerm <= term) continue;
        term = raft.currentTerm;
        leader = node;
      }
    }
    return leader;
  }

  get manager(): SimNode {
    const leader = this.leaderOf(systemShardId);
    if (leader === undefined) throw new Error('nobody leads the system shard');
    return leader;
  }

  /** Kills the node permanently, unless its machine is started explicitly. */
  kill(node: SimNode, isPowerLoss: boolean): void {
    this.deadNodes.add(node);
    node.wasDeclaredDead = true;
    node.isRetired = true;
    node.crash(isPowerLoss);
  }

  /** Stops all nodes permanently. */
  destroy(): void {
    this.isDestroyed = true;
    for (const node of [...this.nodes, ...this.duplicates]) this.kill(node, true);
  }

  revive(node: SimNode): void {
    if (this.isDestroyed || this.destroyedNodes.has(node)) return;
    this.deadNodes.delete(node);
    node.isRetired = false;
    node.start();
  }

  /** The nodes of the map that are not permanently dead. */
  get members(): readonly SimNode[] {
    return this.nodes.filter((node) => !this.deadNodes.has(node) && this.map.nodes.some(({ id }) => id === node.id));
  }

  /** Describes why the cluster has not settled yet, or returns undefined. */
  unsettledReason(): string | undefined {
    const { map } = this;
    if (this.clusterChecks.map === undefined) return 'the cluster is not founded';
    const movingShard = allShards(map).find(isMoving);
    if (movingShard !== undefined) return `shard ${movingShard.id} is being moved off ${movingShard.leaving}`;
    const jointShard = map.shards.find(({ formerReplicas }) => formerReplicas !== undefined);
    if (jointShard !== undefined)
      return `shard ${jointShard.id} awaits the leaderless data of ${jointShard.formerReplicas}`;
    const splittingShard = map.shards.find(({ isSplitting }) => isSplitting);
    if (splittingShard !== undefined) return `shard ${splittingShard.id} is being split off`;
    if (map.shards.length < (map.settings.minShards ?? 0)) return 'there are too few shards';
    const drainingNode = map.nodes.find(({ condition }) => condition === 'draining');
    if (drainingNode !== undefined) return `${drainingNode.id} is being drained`;
    if (featureLevelOf(map) < newestFeatureLevel && !map.settings.level) {
      const areAllAlive = map.nodes.every(({ id }) => !this.deadNodes.has(this.node(id)));
      if (areAllAlive)
        return `the feature level is ${featureLevelOf(map)}, and every node speaks ${newestFeatureLevel}`;
    }
    const usableNodes = upNodesOf(map);
    const strandedShard = allShards(map).find((shard) =>
      hasReplicaOnNonUpNode(shard, new Set(usableNodes.map(({ id }) => id))),
    );
    if (strandedShard !== undefined && usableNodes.length >= map.replication)
      return `shard ${strandedShard.id} is on a node that is gone`;
    const resizingShard = allShards(map).find(({ replicas }) => replicas.length !== map.replication);
    if (resizingShard !== undefined)
      return `shard ${resizingShard.id} has ${resizingShard.replicas.length} replicas of ${map.replication}`;
    const placementReason = this.wasShardMoved ? undefined : placementUnsettledReason(map);
    if (placementReason !== undefined) return placementReason;
    for (const node of this.nodes.filter((candidate) => candidate.isServing || this.members.includes(candidate))) {
      const reason = this.nodeUnsettledReason(node);
      if (reason !== undefined) return `${node.id}: ${reason}`;
    }
    for (const shard of allShards(map)) {
      const reason = this.shardUnsettledReason(shard);
      if (reason !== undefined) return `shard ${shard.id}: ${reason}`;
    }
    return undefined;
  }

  private nodeUnsettledReason(node: SimNode): string | undefined {
    const { map } = this;
    const { host } = node;
    if (host === undefined) return node.exitReason ?? 'it does not serve';
    const isMember = map.nodes.some(({ id }) => id === node.id);
    if (isMember && host.localMap.current.epoch !== map.epoch)
      return `it has map ${host.localMap.current.epoch} of ${map.epoch}`;
    const actualShards = [...host.replicas()].map(({ shardId }) => shardId).sort((a, b) => a - b);
    const expectedShards = allShards(map)
      .filter((shard) => isPlacedOn(shard, node.id))
      .map(({ id }) => id)
      .sort((a, b) => a - b);
    return isDeepStrictEqual(actualShards, expectedShards)
      ? undefined
      : `it holds ${actualShards}, and should ${expectedShards}`;
  }

  private shardUnsettledReason(shard: MapShard): string | undefined {
    const leader = this.leaderOf(shard.id);
    const replicaNodes = replicaNodesOf(shard);
    if (leader === undefined) return 'nobody leads it';
    const isPreferredLeaderAlive = this.members.some(({ id }) => id === replicaNodes[0]);
    if (isPreferredLeaderAlive && leader.id !== replicaNodes[0])
      return `${leader.id} leads it, ${replicaNodes[0]} should`;
    const indexes = new Set<number>();
    for (const node of this.members) {
      for (const { shardId, raft, replicaId } of node.host?.replicas() ?? []) {
        if (shardId !== shard.id) continue;
        const { voters, outgoing, learners } = raft.configuration;
        if (!raft.isConfigurationCommitted || outgoing.length > 0 || learners.length > 0) return 'its members change';
        if (voters.length !== replicaNodes.length || !voters.includes(replicaId)) return `its voters are ${voters}`;
        indexes.add(raft.appliedIndex).add(raft.lastIndex);
      }
    }
    return indexes.size === 1 ? undefined : `its replicas stand at ${[...indexes]}`;
  }

  /** Checks that all replicas of a shard hold the same bytes, and that no node holds data of other shards. */
  compareStates(): void {
    for (const shard of allShards(this.map)) {
      const states = new Map<string, NodeId>();
      for (const node of this.nodes.filter((firstState) => firstState.isServing)) {
        const state = dataOf(node, shard);
        if (!isPlacedOn(shard, node.id)) {
          if (state.length === 0) continue;
          throw new Violation('convergence', `${node.id} holds ${state.length} bytes of shard ${shard.id} still`);
        }
        states.set(state.toString('latin1'), node.id);
      }
      if (states.size > 1) {
        const [firstState = '', secondState = ''] = states.keys();
        const diffOffset = Math.max(0, [...firstState].findIndex((byte, offset) => byte !== secondState[offset]) - 40);
        const excerpt = [firstState, secondState]
          .map((state) => JSON.stringify(state.slice(diffOffset, diffOffset + 80)))
          .join(' and ');
        throw new Violation(
          'convergence',
          `shard ${shard.id} differs on ${[...states.values()].join(' and ')}: ${excerpt}`,
        );
      }
    }
  }

  /** Replicas and preferred leaders of every node that is up and alive. */
  get loads(): readonly { readonly id: NodeId; readonly replicas: number; readonly leaders: number }[] {
    const { map } = this;
    return map.nodes
      .filter(({ condition }) => condition === 'up')
      .map(({ id }) => ({
        id,
        replicas: map.shards.filter((shard) => replicaNodesOf(shard).includes(id)).length,
        leaders: map.shards.filter((shard) => replicaNodesOf(shard)[0] === id).length,
      }));
  }

  checkLoads(): void {
    const { loads, map, wasShardMoved } = this;
    if (wasShardMoved || loads.length < map.replication) return;
    const fairLoad = (map.shards.length * map.replication) / loads.length;
    for (const { id, replicas } of loads) {
      if (replicas <= Math.ceil(1.1 * fairLoad) && replicas >= Math.floor(0.9 * fairLoad)) continue;
      throw new Violation('loads', `${id} has ${replicas} replicas, fair are ${fairLoad}`);
    }
  }

  describe(): string {
    return this.nodes
      .map((node) => {
        const epoch = node.host?.localMap.current.epoch;
        const groups = [...(node.host?.replicas() ?? [])].map(({ shardId, replicaId, raft }) => {
          const { voters, outgoing, learners } = raft.configuration;
          return `${shardId}:${raft.role}@${raft.currentTerm} id=${replicaId} [${voters}|${outgoing}|${learners}] ${raft.appliedIndex}/${raft.lastIndex}`;
        });
        return `\n  ${node.id} ${node.isServing ? `map ${epoch} ${groups.join('; ')}` : 'down'}`;
      })
      .join('');
  }

  /** As `describe`, after the reason why the cluster is not at rest. */
  describeWithReason(): string {
    return `${this.unsettledReason() ?? 'the cluster is at rest'}${this.describe()}`;
  }
}

const dataTag = 0x64;
const systemBucket = 0;

/** The records of a shard on a node's disk. */
function dataOf(node: SimNode, shard: MapShard): Buffer {
  const isSystem = shard.id === systemShardId;
  const pairs = node.machine.engine.dump().filter(([key]) => {
    if (key[0] !== dataTag || (key.readUInt16BE(1) === systemBucket) !== isSystem) return false;
    const position = key.readUInt32BE(3);
    return isSystem || (position >= shard.arcStart && position < shard.arcEnd);
  });
  return Buffer.concat(
    pairs.flatMap(([key, value]) => [key, Buffer.from([0]), node.machine.valueDisk.resolve(value), Buffer.from([1])]),
  );
}
