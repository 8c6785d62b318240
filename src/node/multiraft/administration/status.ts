/** Builds the status that a node reports about itself. */
import { availableParallelism, hostname } from 'node:os';
import { highest, type NodeId, type ReplicaId, type ShardId } from '../../../base/index.js';
import {
  type ComparedDiskSpeed,
  isMoving,
  type MapShard,
  type NodeLatencies,
  type NodeMachine,
  type NodeStatus,
  type PeerStatus,
  type ShardDetail,
  type ShardStatus,
  type VoterStatus,
} from '../../../protocol/wire/index.js';
import type { RaftRole } from '../../../raft/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { DiskSpaceMonitor } from '../disks/disk-space-monitor.js';
import type { FollowerSnapshotProgress, RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';
import type { DamagedReplica } from '../replicas/open-groups.js';

const snapshotStatus = (nowMs: number, { progressedMs, failure }: FollowerSnapshotProgress = {}) => ({
  ...(progressedMs !== undefined && { snapshotProgressAgoMs: Math.round(nowMs - progressedMs) }),
  ...(failure !== undefined && { snapshotFailure: failure }),
});

const shardDetail = ({ raft, replicaId, nodes, snapshotProgress }: RaftGroup, nowMs: number): ShardDetail => {
  const { votedFor, persistedIndex, configuration, transferringTo, role, progress } = raft.status;
  const { voters, outgoing, learners, learnersNext } = configuration;
  const followers = role === 'leader' ? progress.filter((peer) => peer.replicaId !== replicaId) : [];
  const replicaNodes: Record<string, NodeId> = {};
  for (const id of [...voters, ...outgoing, ...learners, ...learnersNext]) {
    const nodeId = nodes.get(id);
    if (nodeId !== undefined) replicaNodes[id] = nodeId;
  }
  return {
    votedFor,
    persistedIndex,
    voters,
    outgoing,
    learners: [...learners, ...learnersNext],
    nodes: replicaNodes,
    transferringTo,
    followers: followers.map((peer) => ({
      replicaId: peer.replicaId,
      state: peer.state,
      matchIndex: peer.matchIndex,
      nextIndex: peer.nextIndex,
      isActive: peer.recentlyActive,
      ...snapshotStatus(nowMs, snapshotProgress.get(peer.replicaId)),
    })),
  };
};

/** A damaged leader is still shown as the leader, because it keeps leading until another replica can take over. */
const roleOf = (role: RaftRole, isVoter: boolean, damage: string | undefined): ShardStatus['role'] => {
  if (role === 'leader') return role;
  if (damage !== undefined) return 'damaged';
  return isVoter ? role : 'learner';
};

/** Followers leave the configuration to their leader, which keeps the status of a node with many shards small. */
function votersOf({ raft, nodes, leaderNode }: RaftGroup): Pick<ShardStatus, 'voters' | 'outgoingVoters'> {
  const { voters, outgoing } = raft.configuration;
  if (voters.length === 0 || (!raft.isLeader && leaderNode !== undefined)) return {};
  const voterStatus = (replicaId: ReplicaId): VoterStatus => {
    const voter = { replicaId, node: nodes.get(replicaId) as NodeId };
    const lag = raft.lagOf(replicaId);
    if (lag === 'unknown') return voter;
    return lag === 'snapshot' ? { ...voter, needsSnapshot: true } : { ...voter, lagBytes: lag };
  };
  return { voters: voters.map(voterStatus), ...(outgoing.length > 0 && { outgoingVoters: outgoing.map(voterStatus) }) };
}

function isReplicaInTransit({ role, leaderNode }: ShardStatus, shard: MapShard | undefined, node: NodeId): boolean {
  if (shard === undefined) return true;
  const isPlaced = shard.replicas.some(({ nodeId }) => nodeId === node);
  // A replica may never learn that it was removed. It only stops hearing from the leader.
  if (!isPlaced || shard.isSplitting === true) return role === 'learner' || leaderNode === null;
  return isMoving(shard) && role === 'learner';
}

const shardStatus = (group: RaftGroup, silentNodes: ReadonlySet<NodeId>): ShardStatus => {
  const { digestDifference } = group;
  const { status, overdueEntries } = group.raft;
  const followers = status.progress.filter((peer) => peer.replicaId !== group.replicaId);
  const { voters, outgoing } = status.configuration;
  const silentReplicas = followers.filter(({ replicaId }) =>
    silentNodes.has(group.nodes.get(replicaId) as NodeId),
  ).length;
  const isVoter = [voters, outgoing].every((voterSet) => voterSet.length === 0 || voterSet.includes(group.replicaId));
  return {
    shardId: group.shardId,
    replicaId: group.replicaId,
    role: roleOf(status.role, isVoter && voters.length > 0, group.damage),
    leaderNode: group.leaderNode ?? null,
    term: status.currentTerm,
    firstIndex: status.firstIndex,
    lastIndex: status.lastIndex,
    commitIndex: status.commitIndex,
    appliedIndex: status.appliedIndex,
    lagEntries:
      status.role === 'leader'
        ? highest(
            followers.map((peer) => status.lastIndex - peer.matchIndex),
            0,
          )
        : null,
    damage: group.damage ?? null,
    isQuiet: group.raft.isQuiescent,
    ...votersOf(group),
    ...(overdueEntries > 0 && { overdueEntries }),
    ...(silentReplicas > 0 && { silentReplicas }),
    ...(digestDifference && { difference: { sides: digestDifference.sides, isDecided: digestDifference.isDecided } }),
  };
};

const damagedReplicaStatus = ({ shardId, replicaId, reason }: DamagedReplica): ShardStatus => ({
  shardId,
  replicaId,
  role: reason === undefined ? 'learner' : 'damaged',
  leaderNode: null,
  term: 0,
  firstIndex: 0,
  lastIndex: 0,
  commitIndex: 0,
  appliedIndex: 0,
  lagEntries: null,
  damage: reason ?? null,
});

/** The id and resource usage of the process, as the operating system reports them. */
export type ProcessStats = {
  readonly pid: number;
  readonly memory: NodeStatus['memory'];
  /** The CPU time since the process started. */
  readonly processorMs?: number;
  /** The time since then in which the event loop was not idle. */
  readonly eventLoopMs?: number;
  readonly machine?: NodeMachine;
};

export const currentProcessStats: ProcessStats = {
  pid: process.pid,
  get memory() {
    const { rss: residentBytes, heapUsed: heapBytes } = process.memoryUsage();
    return { residentBytes, heapBytes };
  },
  get processorMs() {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1000;
  },
  get eventLoopMs() {
    return performance.eventLoopUtilization().active;
  },
  machine: { hostname: hostname(), cores: availableParallelism() },
};

export type StatusDeps = {
  readonly options: HostOptions;
  readonly processStats: ProcessStats;
  readonly localMap: Pick<LocalMap, 'shard'>;
  readonly groups: Iterable<RaftGroup>;
  readonly damagedReplicas: Iterable<DamagedReplica>;
  readonly wal: Wal;
  readonly diskSpeed: ComparedDiskSpeed;
  readonly diskSpace: DiskSpaceMonitor | undefined;
  readonly startedAtMs: number;
  readonly nowMs: number;
  readonly uptimeMs: number;
  readonly peers: readonly PeerStatus[];
  readonly latencies: NodeLatencies;
  readonly counters: Readonly<Record<string, number>>;
  readonly indexes: NonNullable<NodeStatus['indexes']>;
  readonly buckets?: NodeStatus['buckets'];
};

/** With `onlyShardId`, the status lists that shard alone, in detail. */
export function nodeStatus(deps: StatusDeps, onlyShardId?: ShardId): NodeStatus {
  const { options, processStats, wal, diskSpace } = deps;
  const isRequested = ({ shardId }: { readonly shardId: ShardId }): boolean =>
    onlyShardId === undefined || shardId === onlyShardId;
  const silentNodes = new Set(deps.peers.filter(({ isSilent }) => isSilent).map(({ nodeId }) => nodeId));
  const groups = [...deps.groups].filter(isRequested).map((group) => {
    const status = shardStatus(group, silentNodes);
    return onlyShardId === undefined ? status : { ...status, detail: shardDetail(group, deps.nowMs) };
  });
  const shards = [...groups, ...[...deps.damagedReplicas].filter(isRequested).map(damagedReplicaStatus)].map(
    (status): ShardStatus =>
      isReplicaInTransit(status, deps.localMap.shard(status.shardId), options.nodeId)
        ? { ...status, isInTransit: true }
        : status,
  );
  return {
    nodeId: options.nodeId,
    cluster: options.cluster,
    version: options.version,
    pid: processStats.pid,
    startedAtMs: deps.startedAtMs,
    incarnation: options.incarnation,
    uptimeMs: deps.uptimeMs,
    shards: shards.sort((a, b) => a.shardId - b.shardId),
    peers: deps.peers,
    wal: { ...wal.statistics, isFull: wal.isFull },
    diskSpeed: deps.diskSpeed,
    ...(diskSpace === undefined || !Number.isFinite(diskSpace.freeBytes)
      ? {}
      : { disk: { state: diskSpace.state, freeBytes: diskSpace.freeBytes, reserveBytes: diskSpace.reserveBytes } }),
    ...(options.engine === undefined ? {} : { engine: options.engine }),
    memory: processStats.memory,
    ...(deps.indexes.length === 0 ? {} : { indexes: deps.indexes }),
    ...(deps.buckets?.length ? { buckets: deps.buckets } : {}),
    latencies: deps.latencies,
    counters: deps.counters,
  };
}

/** With the voters of thousands of shards, a status exceeds one message, and not every client joins parts. */
export const withoutVoters = (status: NodeStatus): NodeStatus => ({
  ...status,
  shards: status.shards.map(({ voters, outgoingVoters, ...shardWithoutVoters }) => shardWithoutVoters),
});
