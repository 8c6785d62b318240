/**
 * Builds the first cluster map of the next generation. The map holds the whole decision of a forced recovery, and each
 * node carries it out when it starts with that map.
 *
 * Terms, revisions, the epoch and bucket ids jump past any values that the lost nodes may have assigned. Shard ids
 * cannot jump, because they number the shards consecutively.
 */
import {
  type BucketId,
  IdRanges,
  type NodeId,
  type Random,
  RingraftError,
  randomReplicaId,
  type ShardId,
  systemShardId,
} from '../../base/index.js';
import {
  type ClusterMap,
  type ForcedReplica,
  generationOf,
  type MapShard,
  maxLifetimeBuckets,
  removedBucketsOf,
  withBranch,
} from '../../protocol/wire/index.js';
import { hasLog, type RecoveryPlan, type ShardPlan, type SourceReplica } from './plan.js';

const epochLeap = 100_000;
const termLeap = 2 ** 20;
const revisionLeap = 2 ** 36;
const bucketIdLeap = 256;
const lockGrantEmbargoMs = 24 * 3_600_000;

export class RecoveryMapBuilder {
  private readonly oldMap: ClusterMap;
  private readonly epoch: number;
  private readonly firstTerm: number;
  private readonly shards = new Map<ShardId, MapShard>();

  constructor(
    private readonly plan: RecoveryPlan,
    private readonly random: Random,
  ) {
    this.oldMap = plan.survey.map;
    this.epoch = this.oldMap.epoch + epochLeap;
    const previousForcedTerm = plan.shards.reduce((max, { shard }) => Math.max(max, shard.forced?.term ?? 0), 0);
    this.firstTerm = this.replicas.reduce((max, { term }) => Math.max(max, term), previousForcedTerm) + termLeap;
  }

  private get replicas() {
    return this.plan.survey.survivors.flatMap(({ replicas }) => replicas);
  }

  build(wallMs: number): ClusterMap {
    const { oldMap, plan, random, epoch } = this;
    for (const shardPlan of plan.shards) this.shards.set(shardPlan.shard.id, this.buildRecoveredShard(shardPlan));
    const survivors = plan.survey.survivors.map(({ nodeId }) => nodeId);
    const rebuiltShard = (shard: MapShard): MapShard => this.shards.get(shard.id) as MapShard;
    return {
      ...oldMap,
      ...this.recoveredBucketFields(),
      epoch,
      nodes: oldMap.nodes.filter(({ id }) => survivors.includes(id)).map((node) => ({ ...node, condition: 'up' })),
      system: rebuiltShard(oldMap.system),
      shards: oldMap.shards.map(rebuiltShard),
      // Start a new branch of the map's history: any maps that the lost nodes made after `oldMap` belong to another
      // branch.
      branches: withBranch(oldMap.branches, [oldMap.epoch + 1, random.nextU32() || 1]),
      recovery: {
        generation: generationOf(oldMap) + 1,
        atMs: wallMs,
        fromEpoch: oldMap.epoch,
        survivors,
        lost: [...new Set([...(oldMap.recovery?.lost ?? []), ...plan.lost])],
        revision: this.firstRevision(),
        shardCount: oldMap.shards.length,
        // No lock is granted for `lockGrantEmbargoMs` from now or from the last write, whichever is later, because the
        // operator's clock may be behind.
        locksHeldUntilMs:
          this.replicas.reduce((max, { lastWriteMs }) => Math.max(max, lastWriteMs), wallMs) + lockGrantEmbargoMs,
      },
    };
  }

  /**
   * The first revision of the new generation. It is also above the first revision after an earlier recovery, which the
   * chosen replica may not have applied.
   */
  firstRevision(): number {
    const previousRevision = this.oldMap.recovery?.revision ?? 0;
    return this.replicas.reduce((max, { revision }) => Math.max(max, revision), previousRevision) + revisionLeap;
  }

  /** A bucket that any shard has dropped counts as removed, even if the map that removed it is lost. */
  private recoveredBucketFields(): Pick<ClusterMap, 'buckets' | 'removedBuckets' | 'lineage'> {
    const { buckets, lineage } = this.oldMap;
    const droppedIds = this.replicas.reduce(
      (merged, { droppedBuckets }) => merged.union(new IdRanges<BucketId>(droppedBuckets)),
      removedBucketsOf(this.oldMap),
    );
    const keptBuckets = buckets.filter(({ id }) => !droppedIds.has(id));
    const lastBucketId = droppedIds.union(IdRanges.of(buckets.map(({ id }) => id))).ranges.at(-1)?.[1] ?? 0;
    const skippedIds =
      lastBucketId < maxLifetimeBuckets
        ? [
            [
              lastBucketId + 1,
              Math.min(maxLifetimeBuckets, Math.max(lastBucketId, this.plan.unknownBucketId) + bucketIdLeap),
            ] as const,
          ]
        : [];
    const identities = Object.entries(lineage?.buckets ?? {}).filter(([id]) => !droppedIds.has(Number(id) as BucketId));
    return {
      buckets: keptBuckets,
      removedBuckets: droppedIds.union(new IdRanges<BucketId>(skippedIds)).ranges,
      ...(lineage && { lineage: { ...lineage, buckets: Object.fromEntries(identities) } }),
    };
  }

  private buildRecoveredShard(plan: ShardPlan): MapShard {
    const { adding: _adding, evenLeader: _evenLeader, isLost: _isLost, isSplitting, ...shardFields } = plan.shard;
    // Leaderless quorums must not wait for former replicas that are lost.
    const { formerReplicas: _formerReplicas, ...shard } = { ...shardFields, epoch: this.epoch, leaving: [] };
    if (!('source' in plan)) return this.buildShardWithoutSurvivor(shard, plan.outcome);
    const { source, voters, outcome } = plan;
    if (source.shardId !== shard.id) {
      const { replicas, forced } = this.shards.get(source.shardId) as MapShard;
      return { ...shard, replicas, isSplitting: true, ...(outcome === 'forced' && forced && { forced }) };
    }
    if (outcome === 'forced') return this.forceSoleVoter(shard, source);
    // A replica move that was in progress is planned again. The replicas that it created are listed as leaving until
    // the leader has dropped them.
    const nodeOrder = plan.shard.replicas.map(({ nodeId }) => nodeId);
    const replicaNodes = [...new Set([...nodeOrder.filter((node) => voters.includes(node)), ...voters])];
    const leaving = this.nodesWithReplicaOf(shard).filter((nodeId) => !replicaNodes.includes(nodeId));
    return {
      ...shard,
      replicas: replicaNodes.map((nodeId) => ({ nodeId })),
      leaving,
      ...(isSplitting && { isSplitting }),
    };
  }

  private nodesWithReplicaOf({ id }: MapShard): readonly NodeId[] {
    return this.plan.survey.survivors
      .filter(({ replicas }) => replicas.some(({ shardId }) => shardId === id))
      .map(({ nodeId }) => nodeId);
  }

  /**
   * Makes `source` the shard's sole voter. The other survivors stay assigned to the shard, so each keeps its old state
   * until `source` leads, and then gets the data from it at once. No other survivor is assigned if `source` has to
   * repeat a split, because both halves inherit its voters. Nor is one assigned to the system shard, because every node
   * has the map.
   */
  private forceSoleVoter(shard: MapShard, source: SourceReplica): MapShard {
    const { nodeId, replicaId, arcEnd } = source;
    const term = this.forcedTermOf(shard);
    const forced: ForcedReplica = hasLog(source)
      ? { nodeId, replicaId, term }
      : { nodeId, replicaId: randomReplicaId(this.random), term, isFromState: true };
    const isAlone = shard.id === systemShardId || arcEnd > shard.arcEnd;
    const otherNodes = isAlone ? [] : this.nodesWithReplicaOf(shard).filter((other) => other !== nodeId);
    const replicas = [nodeId, ...otherNodes]
      .slice(0, this.oldMap.replication)
      .map((replicaNode) => ({ nodeId: replicaNode }));
    return { ...shard, replicas, forced, ...(replicas.length > 1 && { adding: replicas.length - 1 }) };
  }

  /**
   * A child shard gets a greater term than its parent shard, so that if the parent repeats the split, the duplicate
   * child shard is discarded.
   */
  private forcedTermOf({ split }: MapShard): number {
    return split === undefined ? this.firstTerm : this.forcedTermOf(this.shards.get(split.from) as MapShard) + termLeap;
  }

  private buildShardWithoutSurvivor(shard: MapShard, outcome: 'lost' | 'emptied'): MapShard {
    const nodeId = this.chooseNodeForLostShard(shard);
    const forced: ForcedReplica = { nodeId, replicaId: randomReplicaId(this.random), term: this.forcedTermOf(shard) };
    if (outcome === 'lost') return { ...shard, replicas: [{ nodeId }], forced, isLost: true };
    // `adding` makes this a replica move, which ends when the leader has reported. Only then does the manager clear
    // `isEmpty` and add replicas.
    return { ...shard, replicas: [{ nodeId }], forced: { ...forced, isEmpty: true }, adding: 1 };
  }

  /**
   * Chooses the node for a shard that has no surviving replica. It avoids nodes where another shard's replica still
   * covers the range from before a split.
   */
  private chooseNodeForLostShard({ id, arcStart }: MapShard): NodeId {
    const startOf = (shardId: ShardId): number =>
      this.oldMap.shards.find((item) => item.id === shardId)?.arcStart ?? arcStart;
    const eligibleNodes = this.plan.survey.survivors.filter(({ replicas }) =>
      replicas.every((item) => item.lastIndex === 0 || item.arcEnd <= arcStart || startOf(item.shardId) >= arcStart),
    );
    const chosenNode = eligibleNodes[id % eligibleNodes.length];
    if (chosenNode === undefined)
      throw new RingraftError(
        'BUSY',
        `cannot place shard ${id}: every surviving node is still splitting it from another shard. Run the command again shortly`,
      );
    return chosenNode.nodeId;
  }
}
