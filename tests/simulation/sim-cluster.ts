/**
 * A simulated self-managed cluster: its founding and joining nodes, one admin client, and the definition of a settled
 * cluster.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type NodeId,
  newestFeatureLevel,
  nodeId,
  type ShardId,
  supports,
  systemShardId,
} from '../../src/base/index.js';
import { type FailureDetectorOptions, foundingMap } from '../../src/node/cluster/index.js';
import {
  isMoving,
  isStranded,
  leadersToSpread,
  plannedShards,
  receivers,
  replicaNodesOf,
} from '../../src/node/cluster/planning.js';
import { isPlacedOn } from '../../src/node/multiraft/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterSettings,
  leadingNodeOf,
  levelOf,
  type MapChange,
  type MapNode,
  type MapShard,
  mayPackLeaders,
  mirrorAgainstSplits,
  type RequestedBucketSettings,
} from '../../src/protocol/wire/index.js';
import { usualSettings, usualTimings } from '../support/maps.js';
import { CatchUpCheck } from './catch-up-check.js';
import { Checks, Violation } from './checks.js';
import { ClusterChecks } from './cluster-checks.js';
import { Network } from './network.js';
import type { Machine } from './sim-disk.js';
import { type NodeParts, type NodeSettings, SimNode } from './sim-node.js';
import type { World } from './world.js';

export type SimClusterOptions = {
  readonly founders: number;
  /** The number of spare machines, for nodes that may join. */
  readonly spares: number;
  readonly shards: number;
  readonly replication: number;
  readonly settings: NodeSettings;
  readonly management?: Partial<ClusterSettings>;
  /** The host and region of each founding node. */
  readonly whereaboutsOf?: (id: NodeId) => Pick<MapNode, 'host' | 'region'>;
  readonly gossip?: Partial<FailureDetectorOptions>;
  /** Called when an incarnation of a node starts serving. */
  readonly onServing?: (node: SimNode) => void;
  /** The network of an earlier cluster, whose clients live on. */
  readonly network?: Network;
  /** Node ids are this letter and a number. Default: `n`. */
  readonly letter?: string;
  /** Precedes each node id in the name of its machine, for a second cluster on one network. */
  readonly machinePrefix?: string;
  readonly onStore?: NodeParts['onStore'];
  /** Buckets in addition to the default one. */
  readonly buckets?: readonly ({ readonly name: string; readonly id: number } & RequestedBucketSettings)[];
};

export const clusterBucket = { name: 'default', id: 1 };

/** Scenarios ask after every event, and planning costs more than many events. */
const plannedMaps = new WeakMap<ClusterMap, string | undefined>();

function whatPlacementLacks(map: ClusterMap): string | undefined {
  const plan = (): string | undefined => {
    const [planned] = plannedShards(map);
    if (planned !== undefined) return `shard ${planned.shardId} should be on ${planned.homes}`;
    const leading = leadingNodeOf(map);
    if (leading !== undefined && !mayPackLeaders(map)) return 'leaders should be spread';
    if (leading === undefined && mayPackLeaders(map) && receivers(map).length === map.replication)
      return 'leaders should be packed';
    const [shard] =
      leading === undefined ? leadersToSpread(map) : map.shards.filter((one) => replicaNodesOf(one)[0] !== leading);
    return shard === undefined ? undefined : `shard ${shard.id} should be led elsewhere`;
  };
  if (!plannedMaps.has(map)) plannedMaps.set(map, plan());
  return plannedMaps.get(map);
}

export class SimCluster {
  readonly network: Network;
  readonly checks: Checks;
  readonly truth: ClusterChecks;
  readonly founders: SimNode[];
  readonly spares: SimNode[];
  /** Further machines that use the id of a node. They are checked like nodes, but are no members. */
  readonly duplicates: SimNode[] = [];
  private readonly catchUps = new CatchUpCheck();
  private readonly nodeParts: NodeParts;
  readonly founding: ClusterMap;
  /** The permanently dead nodes. */
  readonly dead = new Set<SimNode>();
  /** The dead nodes that no fault brings back. */
  readonly burned = new Set<SimNode>();
  /** Whether an admin command placed single shards, which the manager does not undo. */
  wasShardMoved = false;
  private isDestroyed = false;
  onChange: (change: MapChange, map: ClusterMap) => void = () => {};
  onMapSaved: (map: ClusterMap) => void = () => {};
  onElection: (node: string, shardId: ShardId, term: number) => void = () => {};

  constructor(
    readonly world: World,
    options: SimClusterOptions,
    trace: NodeParts['trace'],
  ) {
    this.network = options.network ?? new Network(world);
    this.checks = new Checks(
      (value) => world.note(value),
      (node, shardId, term) => this.onElection(node, shardId, term),
    );
    const onChange = (change: MapChange, map: ClusterMap): void => {
      world.note(map.epoch);
      trace('map', `${change.epoch} ${change.kind}: ${change.summary}`);
      this.onChange(change, map);
    };
    this.truth = new ClusterChecks(
      () => world.nowMs,
      this.checks,
      onChange,
      (id) => {
        const { highestLevel, machine } = this.node(id);
        return Math.min(highestLevel, machine.markedLevel);
      },
    );
    const ids = Array.from({ length: options.founders + options.spares }, (_, at) =>
      nodeId(`${options.letter ?? 'n'}${at + 1}`),
    );
    const map = foundingMap({
      cluster: 'sim',
      shards: options.shards,
      replication: options.replication,
      nodes: ids.slice(0, options.founders).map((id) => ({ id, zone: 'z', weight: 1, ...options.whereaboutsOf?.(id) })),
      buckets: [clusterBucket, ...(options.buckets ?? [])],
      management: { ...usualSettings, ...options.management },
      raft: usualTimings,
    });
    this.founding = map;
    const managed = {
      originOf: (id: NodeId) =>
        ids.indexOf(id) < options.founders
          ? ({ type: 'found', map } as const)
          : ({ type: 'join', zone: 'z', weight: 1 } as const),
      watchLog: (id: NodeId, wal: Parameters<ClusterChecks['watchLog']>[1]) => this.truth.watchLog(id, wal),
      onWiped: (id: NodeId) => this.truth.onWiped(id),
      onMapSaved: (id: NodeId, saved: ClusterMap) => {
        this.truth.onMapSaved(id, saved);
        this.onMapSaved(saved);
      },
      gossip: options.gossip ?? {},
    };
    const { network, checks } = this;
    const { settings, onServing = () => {}, onStore = () => {} } = options;
    checks.maySplit = true;
    this.nodeParts = { world, network, checks, map, settings, trace, managed, onServing, onStore };
    const nodes = ids.map((id) => new SimNode(id, this.nodeParts, `${options.machinePrefix ?? ''}${id}`));
    this.founders = nodes.slice(0, options.founders);
    this.spares = nodes.slice(options.founders);
    const { afterEvent } = world;
    world.afterEvent = (process) => {
      afterEvent(process);
      this.observe(process);
    };
  }

  /** Adds a stopped machine with the id of `node`. Its disk is empty, a copy of the node's present disk, or the given one. */
  duplicate(node: SimNode, disk: 'empty' | 'cloned' | Machine): SimNode {
    const name = `${node.name}-${this.duplicates.length + 2}`;
    const duplicate = new SimNode(node.id, this.nodeParts, name, typeof disk === 'string' ? undefined : disk);
    if (disk === 'cloned') node.machine.image(duplicate.machine)();
    duplicate.replaces = node.replaces;
    this.duplicates.push(duplicate);
    return duplicate;
  }

  /** Makes the duplicate the member, and the former member a duplicate. Call it before a legitimate takeover. */
  replaceWith(duplicate: SimNode): void {
    const former = this.node(duplicate.id);
    const list = this.founders.includes(former) ? this.founders : this.spares;
    list[list.indexOf(former)] = duplicate;
    this.duplicates[this.duplicates.indexOf(duplicate)] = former;
  }

  /** Checks the node that has just run, if it is one of this cluster. */
  private observe(process: string | undefined): void {
    if (process === undefined) return;
    const isRunning = ({ name }: SimNode): boolean => name === process;
    const node = this.founders.find(isRunning) ?? this.spares.find(isRunning) ?? this.duplicates.find(isRunning);
    if (node?.host === undefined) return;
    this.checks.observe(process, node.host);
    this.catchUps.observe(process, node.host, node.diskSpace, this.checks, this.nodeParts.world.nowMs);
    this.truth.observe(process, node.host);
    this.truth.afterEvent();
  }

  /**
   * Takes an image of every disk. Returns a function that kills all nodes, restores the images and starts the nodes.
   */
  takeImages(): () => void {
    const { nodes, dead } = this;
    const wasDead = [...dead];
    const retired = nodes.filter(({ isRetired }) => isRetired);
    const lastMaps = nodes.map(({ lastMap }) => lastMap);
    const images = [this.checks.image(), this.truth.image(), ...nodes.map(({ machine }) => machine.image())];
    return () => {
      for (const node of nodes) node.crash(true);
      for (const putBack of images) putBack();
      dead.clear();
      for (const node of wasDead) dead.add(node);
      for (const [at, node] of nodes.entries()) {
        node.lastMap = lastMaps[at];
        node.isRetired = retired.includes(node);
        node.start();
      }
    };
  }

  get nodes(): readonly SimNode[] {
    return [...this.founders, ...this.spares];
  }

  /** The cluster map in the system shard. */
  get map(): ClusterMap {
    return this.truth.map ?? this.founding;
  }

  node(id: string): SimNode {
    const node = this.nodes.find((one) => one.id === id);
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
  kill(node: SimNode, power: boolean): void {
    this.dead.add(node);
    node.mayBeLost = true;
    node.isRetired = true;
    node.crash(power);
  }

  /** Stops all nodes permanently. */
  destroy(): void {
    this.isDestroyed = true;
    for (const node of [...this.nodes, ...this.duplicates]) this.kill(node, true);
  }

  revive(node: SimNode): void {
    if (this.isDestroyed || this.burned.has(node)) return;
    this.dead.delete(node);
    node.isRetired = false;
    node.start();
  }

  /** The nodes of the map that are not permanently dead. */
  get members(): readonly SimNode[] {
    return this.nodes.filter((node) => !this.dead.has(node) && this.map.nodes.some(({ id }) => id === node.id));
  }

  /** Describes why the cluster has not settled yet, or returns undefined. */
  whatIsLeft(): string | undefined {
    const { map } = this;
    if (this.truth.map === undefined) return 'the cluster is not founded';
    const moving = allShards(map).find(isMoving);
    if (moving !== undefined) return `shard ${moving.id} is being moved off ${moving.leaving}`;
    const splitting = map.shards.find(({ isSplitting }) => isSplitting);
    if (splitting !== undefined) return `shard ${splitting.id} is being split off`;
    const maySplit = supports(levelOf(map), 'splits') && mirrorAgainstSplits(map) === undefined;
    if (maySplit && map.shards.length < (map.settings.minShards ?? 0)) return 'there are too few shards';
    const draining = map.nodes.find(({ condition }) => condition === 'draining');
    if (draining !== undefined) return `${draining.id} is being drained`;
    if (levelOf(map) < newestFeatureLevel && !map.settings.level && map.nodes.every(({ id }) => !this.node(id).isOld)) {
      const isThere = map.nodes.every(({ id }) => !this.dead.has(this.node(id)));
      if (isThere) return `the feature level is ${levelOf(map)}, and every node speaks ${newestFeatureLevel}`;
    }
    const up = receivers(map);
    const stranded = allShards(map).find((shard) => isStranded(shard, new Set(up.map(({ id }) => id))));
    if (stranded !== undefined && up.length >= map.replication) return `shard ${stranded.id} is on a node that is gone`;
    const resized = allShards(map).find(({ replicas }) => replicas.length !== map.replication);
    if (resized !== undefined)
      return `shard ${resized.id} has ${resized.replicas.length} replicas of ${map.replication}`;
    const unplaced = this.wasShardMoved ? undefined : whatPlacementLacks(map);
    if (unplaced !== undefined) return unplaced;
    for (const node of this.nodes.filter((one) => one.isServing || this.members.includes(one))) {
      const left = this.whatNodeLacks(node);
      if (left !== undefined) return `${node.id}: ${left}`;
    }
    for (const shard of allShards(map)) {
      const left = this.whatShardLacks(shard);
      if (left !== undefined) return `shard ${shard.id}: ${left}`;
    }
    return undefined;
  }

  private whatNodeLacks(node: SimNode): string | undefined {
    const { map } = this;
    const { host } = node;
    if (host === undefined) return node.refusal ?? 'it does not serve';
    const isMember = map.nodes.some(({ id }) => id === node.id);
    if (isMember && host.maps.current.epoch !== map.epoch)
      return `it has map ${host.maps.current.epoch} of ${map.epoch}`;
    const held = [...host.replicas()].map(({ shardId }) => shardId).sort((a, b) => a - b);
    const wanted = allShards(map)
      .filter((shard) => isPlacedOn(shard, node.id))
      .map(({ id }) => id)
      .sort((a, b) => a - b);
    return isDeepStrictEqual(held, wanted) ? undefined : `it holds ${held}, and should ${wanted}`;
  }

  private whatShardLacks(shard: MapShard): string | undefined {
    const leader = this.leaderOf(shard.id);
    const homes = replicaNodesOf(shard);
    if (leader === undefined) return 'nobody leads it';
    const isThere = this.members.some(({ id }) => id === homes[0]);
    if (isThere && leader.id !== homes[0]) return `${leader.id} leads it, ${homes[0]} should`;
    const indexes = new Set<number>();
    for (const node of this.members) {
      for (const { shardId, raft, replicaId } of node.host?.replicas() ?? []) {
        if (shardId !== shard.id) continue;
        const { voters, outgoing, learners } = raft.configuration;
        if (!raft.isConfigurationCommitted || outgoing.length > 0 || learners.length > 0) return 'its members change';
        if (voters.length !== homes.length || !voters.includes(replicaId)) return `its voters are ${voters}`;
        indexes.add(raft.appliedIndex).add(raft.lastIndex);
      }
    }
    return indexes.size === 1 ? undefined : `its replicas stand at ${[...indexes]}`;
  }

  /** Checks that all replicas of a shard hold the same bytes, and that no node holds data of other shards. */
  compareStates(): void {
    for (const shard of allShards(this.map)) {
      const states = new Map<string, NodeId>();
      for (const node of this.nodes.filter((one) => one.isServing)) {
        const state = dataOf(node, shard);
        if (!isPlacedOn(shard, node.id)) {
          if (state.length === 0) continue;
          throw new Violation('convergence', `${node.id} holds ${state.length} bytes of shard ${shard.id} still`);
        }
        states.set(state.toString('latin1'), node.id);
      }
      if (states.size > 1) {
        const [one = '', other = ''] = states.keys();
        const at = Math.max(0, [...one].findIndex((byte, place) => byte !== other[place]) - 40);
        const near = [one, other].map((state) => JSON.stringify(state.slice(at, at + 80))).join(' and ');
        throw new Violation(
          'convergence',
          `shard ${shard.id} differs on ${[...states.values()].join(' and ')}: ${near}`,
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
    const fair = (map.shards.length * map.replication) / loads.length;
    for (const { id, replicas } of loads) {
      if (replicas <= Math.ceil(1.1 * fair) && replicas >= Math.floor(0.9 * fair)) continue;
      throw new Violation('loads', `${id} has ${replicas} replicas, fair are ${fair}`);
    }
  }

  describe(): string {
    return this.nodes
      .map((node) => {
        const epoch = node.host?.maps.current.epoch;
        const groups = [...(node.host?.replicas() ?? [])].map(({ shardId, replicaId, raft }) => {
          const { voters, outgoing, learners } = raft.configuration;
          return `${shardId}:${raft.role}@${raft.currentTerm} id=${replicaId} [${voters}|${outgoing}|${learners}] ${raft.appliedIndex}/${raft.lastIndex}`;
        });
        return `\n  ${node.id} ${node.isServing ? `map ${epoch} ${groups.join('; ')}` : 'down'}`;
      })
      .join('');
  }
}

const dataTag = 0x64;
const systemBucket = 0;

/** The records of a shard on a node's disk. */
function dataOf(node: SimNode, shard: MapShard): Buffer {
  const isSystem = shard.id === systemShardId;
  const parts = node.machine.engine.dump().filter(([key]) => {
    if (key[0] !== dataTag || (key.readUInt16BE(1) === systemBucket) !== isSystem) return false;
    const ring = key.readUInt32BE(3);
    return isSystem || (ring >= shard.arcStart && ring < shard.arcEnd);
  });
  return Buffer.concat(
    parts.flatMap(([key, value]) => [key, Buffer.from([0]), node.machine.values.resolve(value), Buffer.from([1])]),
  );
}
