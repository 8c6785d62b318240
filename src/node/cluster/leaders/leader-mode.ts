/**
 * The manager's duty to keep `ClusterMap.leadership` current: it packs and spreads leaders, and replaces a leading node
 * that has failed. Elections never wait for it. It follows them, so that the shards stay where they went.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Clock, NodeId } from '../../../base/index.js';
import {
  type ClusterMap,
  canPackLeaders,
  isMoving,
  type Leadership,
  leadersViewOf,
  leadingNodeOf,
  successorOf,
} from '../../../protocol/wire/index.js';
import { type ChangeDraft, maxShardsPerChange } from '../map/map-keeper.js';
import type { NodeWatch } from '../node-watch.js';
import { shardsWithNewLeaders, upNodesOf } from '../placement/planning.js';
import type { ShardLoads } from '../shard-loads.js';
import { choosePacking, type LeaderFitness, replicaHoldersOf, withPackedLeader } from './packing.js';
import { SaturationDetector } from './saturation.js';

/** The time that a running node has to take its shards. It allows for one failed transfer and its backoff. */
const maxDisplacedMs = 10_000;
/** A node that did not take them counts as impaired for this long. */
const probationMs = 60_000;

/** What the manager's node sees through its own Raft groups, which is earlier than gossip. */
export type RaftLivenessView = {
  /** The time since the last message from the node; 0 for this node. */
  silenceMsOf(node: NodeId): number;
  /** Whether other nodes are known to lead most of the data shards that have a replica here. */
  hasLostMostLeaderships(node: NodeId): boolean;
  /** Whether the node should not lead, because its disk is slow, stalled or full, or it is cut off from some nodes. */
  isUnfitToLead(node: NodeId): boolean;
  /** Whether all leaders have moved within the last minute, and neither settings nor nodes have changed since. */
  readonly haveLeadersJustMoved: boolean;
};

export type LeaderModeDeps = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly nodeWatch: NodeWatch;
  readonly raftView: RaftLivenessView;
  readonly loads: ShardLoads;
};

export class LeaderModeController {
  private readonly saturationDetector: SaturationDetector;
  private displacedLeader: { readonly node: NodeId; readonly sinceMs: number } | undefined;
  private readonly probationEndsMs = new Map<NodeId, number>();

  constructor(private readonly deps: LeaderModeDeps) {
    this.saturationDetector = new SaturationDetector(deps.clock, deps.loads);
  }

  /** Whether the leading node has failed, so that `draftChange` should not wait for the manager's next step. */
  hasLeadingNodeFailed(map: ClusterMap): boolean {
    const node = leadingNodeOf(map);
    const fitness = node && this.fitnessOf(map, node, 'leader');
    return fitness === 'gone' || fitness === 'silent';
  }

  /** Drafts the next change, if one is needed. `isIdle`: no replica is moving or waits to. */
  draftChange(map: ClusterMap, isIdle: boolean): ChangeDraft | undefined {
    if (map.leadership === undefined && !canPackLeaders(map)) return undefined;
    this.trackDisplacedLeader(leadingNodeOf(map));
    const leadership = this.desiredLeadership(map, isIdle);
    if (leadership === undefined) return undefined;
    const isPacked = leadership.mode === 'packed';
    const shards = changedShards(map, leadership).slice(0, maxShardsPerChange);
    if (shards.length === 0 && isDeepStrictEqual(leadership, map.leadership)) return undefined;
    const summary = `leaders are ${leadersViewOf({ ...map, leadership }).message}`;
    return { kind: isPacked ? 'leadersPacked' : 'leadersSpread', summary, leadership, shards };
  }

  private desiredLeadership(map: ClusterMap, isIdle: boolean): Leadership | undefined {
    const loadDecision = this.saturationDetector.decideSpreadByLoad(map);
    if (!canPackLeaders(map)) return { mode: 'spread', reason: 'setting' };
    if (loadDecision !== undefined) return loadDecision;
    const mustStay = this.mustLeadersStay(map);
    const packing = choosePacking(map, (node, role) => {
      const fitness = this.fitnessOf(map, node, role);
      return mustStay && role === 'leader' && fitness === 'fit' && node !== leadingNodeOf(map) ? 'impaired' : fitness;
    });
    if (isIdle || packing.mode === 'spread') return packing;
    // A rebalancing takes replicas from one node after the other. Following it would move every leader several times.
    if (map.leadership?.mode !== 'packed') return undefined;
    const isLeading = ({ id }: { readonly id: NodeId }): boolean => id === leadingNodeOf(map);
    const hasLostReplica = upNodesOf(map).some(isLeading) && !replicaHoldersOf(map).withEveryShard.some(isLeading);
    return hasLostReplica ? { mode: 'spread', reason: 'replicas' } : packing;
  }

  /** Leaders that have just moved do not move again merely because a better node has recovered. */
  private mustLeadersStay(map: ClusterMap): boolean {
    if (!this.deps.raftView.haveLeadersJustMoved) return false;
    const node = leadingNodeOf(map);
    const { withAnyShard, withEveryShard } = replicaHoldersOf(map);
    if (node === undefined) return withEveryShard.length < withAnyShard.length;
    return withEveryShard.some(({ id }) => id === node) && this.fitnessOf(map, node, 'leader') === 'fit';
  }

  /** Notices a leading node that runs but cannot lead, for example because its disk hangs or was emptied. */
  private trackDisplacedLeader(node: NodeId | undefined): void {
    const nowMs = this.deps.clock.nowMs();
    for (const [id, endsMs] of this.probationEndsMs) if (nowMs >= endsMs) this.probationEndsMs.delete(id);
    if (node === undefined || !this.deps.raftView.hasLostMostLeaderships(node)) this.displacedLeader = undefined;
    else if (this.displacedLeader?.node !== node) this.displacedLeader = { node, sinceMs: nowMs };
    else if (nowMs - this.displacedLeader.sinceMs >= maxDisplacedMs)
      this.probationEndsMs.set(node, nowMs + probationMs);
  }

  private fitnessOf(map: ClusterMap, node: NodeId, role: 'leader' | 'successor'): LeaderFitness {
    const { nodeWatch, raftView } = this.deps;
    const { state } = nodeWatch.livenessOf(node);
    if (state === 'dead' || state === 'left') return 'gone';
    if (state !== 'alive' || raftView.silenceMsOf(node) > 2 * map.raft.voteHoldMs) {
      // A short pause costs no node its role, unless elections have already taken its shards.
      const keepsRole =
        role === 'leader'
          ? node === leadingNodeOf(map) && !raftView.hasLostMostLeaderships(node)
          : node === successorOf(map);
      if (!keepsRole) return 'silent';
    }
    return raftView.isUnfitToLead(node) || this.probationEndsMs.has(node) ? 'impaired' : 'fit';
  }
}

function changedShards(map: ClusterMap, leadership: Leadership): ClusterMap['shards'] {
  const { shards } = map;
  if (leadership.mode === 'packed')
    return shards
      .map((shard) => withPackedLeader(shard, leadership.node))
      .filter((shard, index) => shard !== shards[index]);
  // The usual balancing waits until no replica moves, which may take hours.
  return map.leadership?.mode === 'packed'
    ? shardsWithNewLeaders({ ...map, shards: shards.filter((shard) => !isMoving(shard)) })
    : [];
}
