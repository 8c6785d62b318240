/** Which shards work, and what one more failure would stop, from the cluster map and the nodes' own reports. Pure. */
import { type NodeId, orderedPrefix, type ShardId } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { ClusterMap, MapBucket, MapShard, NodeStatus, ShardStatus } from '../../protocol/wire/index.js';
import type { SurveyedNode } from './survey.js';

export type ShardAvailability = {
  readonly shard: MapShard;
  /**
   * `noLeader`: a majority of the voters responds, but none of them leads. `noSpace`: reads work, and writes are refused.
   * `lost`: a forced recovery found no replica.
   */
  readonly state: 'works' | 'noSpace' | 'noLeader' | 'noMajority' | 'lost';
  /** The nodes with a voting replica that responds, and that the leader hears from. */
  readonly voters: readonly NodeId[];
  /** How many of `voters` may fail before the shard loses its majority. */
  readonly spareVoters: number;
  /** The nodes whose replica is damaged, missing, or catching up other than in a move. */
  readonly rebuilding: readonly NodeId[];
  /** The nodes that respond here, but that the shard's leader does not hear from. */
  readonly cutOff: readonly NodeId[];
};

type Report = { readonly node: NodeStatus; readonly id: NodeId; readonly replica: ShardStatus };

export const isDiskFull = ({ disk, wal }: NodeStatus): boolean => disk?.state === 'full' || wal.isFull;

export const isServing = ({ state }: ShardAvailability): boolean => state === 'works' || state === 'noSpace';

function availabilityOf(shard: MapShard, reports: readonly Report[], up: ReadonlySet<NodeId>): ShardAvailability {
  const voting = reports.filter(({ replica }) => replica.role !== 'damaged' && replica.role !== 'learner');
  const [leader] = voting
    .filter(({ replica }) => replica.role === 'leader')
    .sort((a, b) => b.replica.term - a.replica.term);
  const isCutOff = ({ id }: Report): boolean =>
    leader?.node.peers?.some(({ nodeId, isSilent }) => nodeId === id && isSilent) === true;
  const working = voting.filter((report) => !isCutOff(report));
  // During a move, the map lists the new replica before it votes, and the old one after it has stopped voting.
  const size = Math.max(working.length, shard.replicas.length - (shard.adding ?? 0));
  const majority = Math.floor(size / 2) + 1;
  const stateOf = (): ShardAvailability['state'] => {
    if (shard.isLost === true) return 'lost';
    if (voting.length < majority) return 'noMajority';
    if (leader === undefined || working.length < majority) return 'noLeader';
    const logging = working.filter(({ node }) => !node.wal.isFull);
    return logging.length < majority || working.every(({ node }) => isDiskFull(node)) ? 'noSpace' : 'works';
  };
  const lacking = shard.replicas.filter(({ nodeId }) => up.has(nodeId) && !voting.some(({ id }) => id === nodeId));
  const isDamaged = ({ replica }: Report): boolean => replica.role === 'damaged' || replica.damage !== null;
  const isExpected = shard.leaving.length > 0 || shard.adding !== undefined || shard.isLost === true;
  return {
    shard,
    state: stateOf(),
    voters: working.map(({ id }) => id),
    spareVoters: working.length - majority,
    rebuilding: [
      ...new Set([
        ...reports.filter(isDamaged).map(({ id }) => id),
        ...(isExpected ? [] : lacking.map(({ nodeId }) => nodeId)),
      ]),
    ],
    cutOff: voting.filter(isCutOff).map(({ id }) => id),
  };
}

export type Availability = {
  /** In the order of the map. */
  readonly shards: readonly ShardAvailability[];
  /** Undefined if the cluster has no system shard. */
  readonly system: ShardAvailability | undefined;
};

export function judgeAvailability(map: ClusterMap, nodes: readonly SurveyedNode[]): Availability {
  const reports = new Map<ShardId, Report[]>();
  const up = new Set<NodeId>();
  for (const { id, status: node } of nodes) {
    if (node === undefined) continue;
    up.add(id);
    for (const replica of node.shards) {
      reports.set(replica.shardId, [...(reports.get(replica.shardId) ?? []), { id, node, replica }]);
    }
  }
  const judge = (shard: MapShard): ShardAvailability => {
    const whole = shard.isSplitting === true ? map.shards.find(({ id }) => id === shard.split?.from) : undefined;
    // A shard that is being split off has had no leader yet, and depends on the shard that it comes from.
    return whole === undefined ? availabilityOf(shard, reports.get(shard.id) ?? [], up) : { ...judge(whole), shard };
  };
  return { shards: map.shards.map(judge), system: map.system.replicas.length === 0 ? undefined : judge(map.system) };
}

/** Whether an ordered bucket, all of whose keys are in one shard, is in this one. */
export function holdsOrdered({ arcStart, arcEnd }: MapShard, { ringTag }: MapBucket): boolean {
  if (ringTag === undefined) return false;
  const position = ringHash(orderedPrefix(ringTag));
  return position >= arcStart && position < arcEnd;
}

/**
 * The shards in which a leaderless bucket refuses reads or writes while only the nodes `up` run. That needs a strict
 * quorum: otherwise any node serves any key.
 */
export function shardsWithoutQuorum(
  { shards }: ClusterMap,
  { merging }: MapBucket,
  up: readonly NodeId[],
): readonly MapShard[] {
  if (merging === undefined) return [];
  if (up.length === 0) return shards;
  const needed = merging.isStrict ? Math.max(merging.writeQuorum, merging.readQuorum) : 0;
  return shards.filter(({ replicas }) => replicas.filter(({ nodeId }) => up.includes(nodeId)).length < needed);
}

/** Whether the replicas of a node can be moved to other nodes, or what prevents that. */
export type Replacement = 'possible' | 'noSpareNode' | 'noManager' | 'noMajority';

export function replacementOf(
  node: NodeId,
  map: ClusterMap,
  nodes: readonly SurveyedNode[],
  { shards, system }: Availability,
): Replacement {
  if (system === undefined || !isServing(system)) return 'noManager';
  const isUp = (id: NodeId): boolean => nodes.some((other) => other.id === id && other.state === 'up');
  const receivers = map.nodes.filter(({ id, condition }) => id !== node && condition === 'up' && isUp(id));
  if (receivers.length < map.replication) return 'noSpareNode';
  const isHeld = ({ replicas, leaving }: MapShard): boolean =>
    leaving.includes(node) || replicas.some(({ nodeId }) => nodeId === node);
  return shards.some(({ shard, state }) => state === 'noMajority' && isHeld(shard)) ? 'noMajority' : 'possible';
}
