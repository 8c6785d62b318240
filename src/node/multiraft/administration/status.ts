/** Builds the status that a node reports about itself. */
import { highest, type NodeId, type ShardId } from '../../../base/index.js';
import type {
  ComparedDiskSpeed,
  NodeLatencies,
  NodeStatus,
  PeerStatus,
  ShardDetail,
  ShardStatus,
} from '../../../protocol/wire/index.js';
import type { Role } from '../../../raft/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { DiskSpaceMonitor } from '../disks/disk-space-monitor.js';
import type { Group } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import type { DamagedReplica } from '../replicas/open-groups.js';

const shardDetail = ({ raft, replicaId, nodes }: Group): ShardDetail => {
  const { votedFor, persistedIndex, configuration, transferringTo, role, progress } = raft.status;
  const { voters, outgoing, learners, learnersNext } = configuration;
  const others = role === 'leader' ? progress.filter((peer) => peer.replicaId !== replicaId) : [];
  const homes: Record<string, NodeId> = {};
  for (const id of [...voters, ...outgoing, ...learners, ...learnersNext]) {
    const home = nodes.get(id);
    if (home !== undefined) homes[id] = home;
  }
  return {
    votedFor,
    persistedIndex,
    voters,
    outgoing,
    learners: [...learners, ...learnersNext],
    nodes: homes,
    transferringTo,
    followers: others.map((peer) => ({
      replicaId: peer.replicaId,
      state: peer.state,
      matchIndex: peer.matchIndex,
      nextIndex: peer.nextIndex,
      isActive: peer.recentlyActive,
    })),
  };
};

/** A damaged leader is still shown as the leader, because it keeps leading until another replica can take over. */
const roleOf = (role: Role, isVoter: boolean, damage: string | undefined): ShardStatus['role'] => {
  if (role === 'leader') return role;
  if (damage !== undefined) return 'damaged';
  return isVoter ? role : 'learner';
};

const shardStatus = (group: Group, silentNodes: ReadonlySet<NodeId>): ShardStatus => {
  const { difference } = group;
  const { status } = group.raft;
  const others = status.progress.filter((peer) => peer.replicaId !== group.replicaId);
  const { voters, outgoing } = status.configuration;
  const silentReplicas = others.filter(({ replicaId }) => silentNodes.has(group.nodes.get(replicaId) as NodeId)).length;
  const isVoter = [voters, outgoing].every((half) => half.length === 0 || half.includes(group.replicaId));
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
            others.map((peer) => status.lastIndex - peer.matchIndex),
            0,
          )
        : null,
    damage: group.damage ?? null,
    isQuiet: group.raft.isQuiescent,
    ...(silentReplicas > 0 && { silentReplicas }),
    ...(difference && { difference: { sides: difference.sides, isDecided: difference.isDecided } }),
  };
};

const absentStatus = ({ shardId, replicaId, reason }: DamagedReplica): ShardStatus => ({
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
export type Program = { readonly pid: number; readonly memory: NodeStatus['memory']; readonly processorMs?: number };

export const thisProgram: Program = {
  pid: process.pid,
  get memory() {
    const { rss: residentBytes, heapUsed: heapBytes } = process.memoryUsage();
    return { residentBytes, heapBytes };
  },
  get processorMs() {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1000;
  },
};

export type StatusParts = {
  readonly options: HostOptions;
  readonly program: Program;
  readonly groups: Iterable<Group>;
  readonly damaged: Iterable<DamagedReplica>;
  readonly wal: Wal;
  readonly diskSpeed: ComparedDiskSpeed;
  readonly diskSpace: DiskSpaceMonitor | undefined;
  readonly startedAtMs: number;
  readonly uptimeMs: number;
  readonly peers: readonly PeerStatus[];
  readonly latencies: NodeLatencies;
  readonly counters: Readonly<Record<string, number>>;
  readonly indexes: NonNullable<NodeStatus['indexes']>;
  readonly buckets?: NodeStatus['buckets'];
};

/** With `only`, the status lists that shard alone, in detail. */
export function nodeStatus(parts: StatusParts, only?: ShardId): NodeStatus {
  const { options, program, wal, diskSpace } = parts;
  const isWanted = ({ shardId }: { readonly shardId: ShardId }): boolean => only === undefined || shardId === only;
  const silentNodes = new Set(parts.peers.filter(({ isSilent }) => isSilent).map(({ nodeId }) => nodeId));
  const groups = [...parts.groups].filter(isWanted).map((group) => {
    const status = shardStatus(group, silentNodes);
    return only === undefined ? status : { ...status, detail: shardDetail(group) };
  });
  return {
    nodeId: options.nodeId,
    cluster: options.cluster,
    version: options.version,
    pid: program.pid,
    startedAtMs: parts.startedAtMs,
    incarnation: options.incarnation,
    uptimeMs: parts.uptimeMs,
    shards: [...groups, ...[...parts.damaged].filter(isWanted).map(absentStatus)].sort((a, b) => a.shardId - b.shardId),
    peers: parts.peers,
    wal: { ...wal.statistics, isFull: wal.isFull },
    diskSpeed: parts.diskSpeed,
    ...(diskSpace === undefined || !Number.isFinite(diskSpace.freeBytes)
      ? {}
      : { disk: { state: diskSpace.state, freeBytes: diskSpace.freeBytes, reserveBytes: diskSpace.reserveBytes } }),
    ...(options.engine === undefined ? {} : { engine: options.engine }),
    memory: program.memory,
    ...(parts.indexes.length === 0 ? {} : { indexes: parts.indexes }),
    ...(parts.buckets?.length ? { buckets: parts.buckets } : {}),
    latencies: parts.latencies,
    counters: parts.counters,
  };
}
