/**
 * The load rule of `leaders=auto`.
 *
 * Invariants:
 * 1. Leaders are spread only after the leading node's event loop was saturated for `spreadAfterMs` without a break, and
 *    only if another node has a core of its own. On shared cores, spreading merely makes the batches smaller.
 * 2. They are packed again only after `packAfterMs` at less than half the rate that saturated the node. That rate is
 *    in the map, so a new manager does not pack under the same load either.
 */
import { type Clock, lowest, type NodeId } from '../../../base/index.js';
import { leaderRankOf } from '../../../protocol/ring/index.js';
import { type ClusterMap, type Leadership, leadingNodeOf, type MapNode } from '../../../protocol/wire/index.js';
import type { ShardLoads } from '../shard-loads.js';
import { replicaHoldersOf } from './packing.js';

const spreadAfterMs = 120_000;
const packAfterMs = 600_000;
const saturatedBusyShare = 0.9;
/** A loop that is never idle but has short turns is not saturated: more load only makes its batches larger. */
const saturatedLagMs = 3;
const repackLoadShare = 0.5;
/** Below this rate a node is busy with background work, of which spreading would not relieve it. */
const minOperationsPerSecond = 20;

export class SaturationDetector {
  /** Since when the load has called for leaving this state. */
  private streak: { readonly state: string; readonly sinceMs: number } | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly loads: Pick<ShardLoads, 'operationsPerSecond' | 'eventLoopOf' | 'machineOf'>,
  ) {}

  /** Returns the spread state if the load calls for it. Call it about once a second. */
  decideSpreadByLoad(map: ClusterMap): Leadership | undefined {
    const { leadership, settings, nodes } = map;
    const { operationsPerSecond } = this.loads;
    const isAuto = settings.leaders === 'auto';
    if (isAuto && leadership?.mode === 'spread' && leadership.reason === 'load') {
      const isLoadLow =
        operationsPerSecond < repackLoadShare * leadership.operationsPerSecond &&
        !nodes.some(({ id }) => this.isSaturated(id));
      return this.streakDurationMs('spread', isLoadLow) < packAfterMs ? leadership : undefined;
    }
    const node = leadingNodeOf(map);
    const isOverloaded =
      isAuto && node !== undefined && this.isSaturated(node) && operationsPerSecond >= minOperationsPerSecond;
    if (this.streakDurationMs(`packed ${node}`, isOverloaded) < spreadAfterMs || node === undefined) return undefined;
    return this.canBeRelieved(map, node) ? { mode: 'spread', reason: 'load', operationsPerSecond } : undefined;
  }

  private streakDurationMs(state: string, isConditionMet: boolean): number {
    const nowMs = this.clock.nowMs();
    if (!isConditionMet || this.streak?.state !== state) this.streak = { state, sinceMs: nowMs };
    return nowMs - this.streak.sinceMs;
  }

  private isSaturated(node: NodeId): boolean {
    const { busyShare, lagMs } = this.loads.eventLoopOf(node);
    return busyShare >= saturatedBusyShare && lagMs >= saturatedLagMs;
  }

  private canBeRelieved(map: ClusterMap, leadingNode: NodeId): boolean {
    const hostOf = (node: NodeId): string | undefined =>
      map.nodes.find(({ id }) => id === node)?.host ?? this.loads.machineOf(node)?.hostname;
    const nodesOnHost = map.nodes.filter(({ id }) => hostOf(id) === hostOf(leadingNode)).length;
    const hasOwnCore = (node: NodeId): boolean => {
      const machine = this.loads.machineOf(node);
      // On a shared machine, NATS and the storage engines need a core too.
      return machine !== undefined && (hostOf(node) !== hostOf(leadingNode) || machine.cores > nodesOnHost);
    };
    const rankOf = (node: MapNode): number => leaderRankOf(node, map.settings);
    const { withAnyShard } = replicaHoldersOf(map);
    const bestRank = lowest(withAnyShard.map(rankOf));
    return withAnyShard.some((node) => node.id !== leadingNode && rankOf(node) === bestRank && hasOwnCore(node.id));
  }
}
