/** Collects the reports that `handoff-progress.ts` judges. It runs on the manager's node, which ends the joint quorums. */
import type { NodeId, ShardId } from '../../../base/index.js';
import { type ClusterMap, LeaderlessPlacement, type MapShard } from '../../../protocol/wire/index.js';
import { NodeClock } from '../crdt/node-clock.js';
import type { LeaderlessPeers } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import { type CausalStability, maxShardsPerReport } from './causal-stability.js';
import { HandoffProgress, type HandoffReport } from './handoff-progress.js';

export type HandoffSurveyDeps = {
  readonly stability: CausalStability;
  readonly peers: LeaderlessPeers;
  readonly preferenceList: PreferenceList;
};

type SurveyedShard = {
  readonly shard: MapShard;
  readonly placement: LeaderlessPlacement;
  readonly progress: HandoffProgress;
  readonly reports: Map<NodeId, HandoffReport>;
};

export class HandoffSurvey {
  private progressByShard = new Map<ShardId, HandoffProgress>();
  private isRunning = false;

  constructor(private readonly deps: HandoffSurveyDeps) {}

  /**
   * Runs one round for `shards` of `map`, and resolves with those whose handoff is done. `lostNodes` are not asked.
   * Resolves with none while another round runs, or while this node's layout is not that of the map.
   */
  async findHandedOff(
    map: ClusterMap,
    shards: readonly MapShard[],
    lostNodes: readonly NodeId[],
  ): Promise<readonly MapShard[]> {
    const hasLayoutOfMap = (): boolean => this.deps.preferenceList.shardCount === map.shards.length;
    if (this.isRunning || !hasLayoutOfMap()) return [];
    this.isRunning = true;
    const surveyedShards = shards.map((shard) => this.surveyOf(shard, map));
    this.progressByShard = new Map(surveyedShards.map(({ shard, progress }) => [shard.id, progress]));
    const nodes = map.nodes.filter(({ id }) => !lostNodes.includes(id));
    await Promise.all(nodes.map(({ id }) => this.collectReports(id, surveyedShards)));
    this.isRunning = false;
    if (!hasLayoutOfMap()) return [];
    return surveyedShards
      .filter(({ placement, progress, reports }) => progress.recordRound(placement, reports, lostNodes))
      .map(({ shard }) => shard);
  }

  private surveyOf(shard: MapShard, { nodes }: ClusterMap): SurveyedShard {
    const { id, movedEpoch = 0 } = shard;
    const keptProgress = this.progressByShard.get(id);
    const progress = keptProgress?.movedEpoch === movedEpoch ? keptProgress : new HandoffProgress(movedEpoch);
    return { shard, placement: new LeaderlessPlacement(shard, nodes), progress, reports: new Map() };
  }

  private async collectReports(node: NodeId, surveyedShards: readonly SurveyedShard[]): Promise<void> {
    const { stability, peers } = this.deps;
    const heldShards = surveyedShards.filter(({ placement }) => placement.holders.includes(node));
    for (let offset = 0; offset < heldShards.length; offset += maxShardsPerReport) {
      const batch = heldShards.slice(offset, offset + maxShardsPerReport);
      const report = await stability.reportOf(
        node,
        batch.map(({ shard }) => shard.id),
      );
      if (report === undefined) return;
      for (const { shard, reports } of batch) {
        const { clock = new NodeClock(), isComplete = false } = report.shards.get(shard.id) ?? {};
        reports.set(node, { fenceEpoch: peers.fenceEpochOf(node), clock, isComplete });
      }
    }
  }
}
