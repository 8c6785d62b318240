/**
 * Builds the first cluster map of the next generation. The map holds the whole decision of a forced recovery, and each
 * node carries it out when it starts with that map.
 *
 * Terms, revisions, the epoch and bucket ids jump past any values that the lost nodes may have assigned. Shard ids
 * cannot jump, because they number the shards consecutively.
 */
import {
  type BucketId,
  drawReplicaId,
  IdRanges,
  type NodeId,
  type Random,
  RingraftError,
  type ShardId,
  systemShardId,
} from '../../base/index.js';
import {
  type ClusterMap,
  type ForcedReplica,
  generationOf,
  type MapShard,
  maxBucketsEver,
  removedBucketsOf,
  withBranch,
} from '../../protocol/wire/index.js';
import { hasLog, type RecoveryPlan, type ShardPlan, type Source } from './plan.js';

const epochLeap = 100_000;
const termLeap = 2 ** 20;
const revisionLeap = 2 ** 36;
const bucketIdLeap = 256;
const lockHoldMs = 24 * 3_600_000;

export class NextMap {
  private readonly old: ClusterMap;
  private readonly epoch: number;
  private readonly firstTerm: number;
  private readonly shards = new Map<ShardId, MapShard>();

  constructor(
    private readonly plan: RecoveryPlan,
    private readonly random: Random,
  ) {
    this.old = plan.survey.map;
    this.epoch = this.old.epoch + epochLeap;
    const forcedBefore = plan.shards.reduce((max, { shard }) => Math.max(max, shard.forced?.term ?? 0), 0);
    this.firstTerm = this.replicas.reduce((max, { term }) => Math.max(max, term), forcedBefore) + termLeap;
  }

  private get replicas() {
    return this.plan.survey.survivors.flatMap(({ replicas }) => replicas);
  }

  build(wallMs: number): ClusterMap {
    const { old, plan, random, epoch } = this;
    for (const one of plan.shards) this.shards.set(one.shard.id, this.shardOf(one));
    const survivors = plan.survey.survivors.map(({ nodeId }) => nodeId);
    const next = (shard: MapShard): MapShard => this.shards.get(shard.id) as MapShard;
    return {
      ...old,
      ...this.buckets(),
      epoch,
      nodes: old.nodes.filter(({ id }) => survivors.includes(id)).map((node) => ({ ...node, condition: 'up' })),
      system: next(old.system),
      shards: old.shards.map(next),
      // Start a new branch of the map's history: any maps that the lost nodes made after `old` belong to another
      // branch.
      branches: withBranch(old.branches, [old.epoch + 1, random.nextU32() || 1]),
      recovery: {
        generation: generationOf(old) + 1,
        atMs: wallMs,
        fromEpoch: old.epoch,
        survivors,
        lost: [...new Set([...(old.recovery?.lost ?? []), ...plan.lost])],
        revision: this.firstRevision(),
        shardCount: old.shards.length,
        // No lock is granted for `lockHoldMs` from now or from the last write, whichever is later, because the
        // operator's clock may be behind.
        locksHeldUntilMs:
          this.replicas.reduce((max, { lastWriteMs }) => Math.max(max, lastWriteMs), wallMs) + lockHoldMs,
      },
    };
  }

  /**
   * The first revision of the new generation. It is also above the first revision after an earlier recovery, which the
   * chosen replica may not have applied.
   */
  firstRevision(): number {
    const before = this.old.recovery?.revision ?? 0;
    return this.replicas.reduce((max, { revision }) => Math.max(max, revision), before) + revisionLeap;
  }

  /** A bucket that any shard has dropped counts as removed, even if the map that removed it is lost. */
  private buckets(): Pick<ClusterMap, 'buckets' | 'removedBuckets' | 'lineage'> {
    const { buckets, lineage } = this.old;
    const dropped = this.replicas.reduce(
      (all, { droppedBuckets }) => all.and(new IdRanges<BucketId>(droppedBuckets)),
      removedBucketsOf(this.old),
    );
    const kept = buckets.filter(({ id }) => !dropped.has(id));
    const last = dropped.and(IdRanges.of(buckets.map(({ id }) => id))).ranges.at(-1)?.[1] ?? 0;
    const skipped =
      last < maxBucketsEver
        ? [[last + 1, Math.min(maxBucketsEver, Math.max(last, this.plan.unknownBucketId) + bucketIdLeap)] as const]
        : [];
    const identities = Object.entries(lineage?.buckets ?? {}).filter(([id]) => !dropped.has(Number(id) as BucketId));
    return {
      buckets: kept,
      removedBuckets: dropped.and(new IdRanges<BucketId>(skipped)).ranges,
      ...(lineage && { lineage: { ...lineage, buckets: Object.fromEntries(identities) } }),
    };
  }

  private shardOf(plan: ShardPlan): MapShard {
    const { adding: _adding, evenLeader: _evenLeader, isLost: _isLost, isSplitting, ...rest } = plan.shard;
    const shard = { ...rest, epoch: this.epoch, leaving: [] };
    if (!('source' in plan)) return this.withoutSurvivor(shard, plan.outcome);
    const { source, voters, outcome } = plan;
    if (source.shardId !== shard.id) {
      const { replicas, forced } = this.shards.get(source.shardId) as MapShard;
      return { ...shard, replicas, isSplitting: true, ...(outcome === 'forced' && forced && { forced }) };
    }
    if (outcome === 'forced') return this.forcedOn(shard, source);
    // A replica move that was in progress is planned again. The replicas that it created are listed as leaving until
    // the leader has dropped them.
    const order = plan.shard.replicas.map(({ nodeId }) => nodeId);
    const homes = [...new Set([...order.filter((node) => voters.includes(node)), ...voters])];
    const leaving = this.holdersOf(shard).filter((nodeId) => !homes.includes(nodeId));
    return { ...shard, replicas: homes.map((nodeId) => ({ nodeId })), leaving, ...(isSplitting && { isSplitting }) };
  }

  private holdersOf({ id }: MapShard): readonly NodeId[] {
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
  private forcedOn(shard: MapShard, source: Source): MapShard {
    const { nodeId, replicaId, arcEnd } = source;
    const term = this.termOf(shard);
    const forced: ForcedReplica = hasLog(source)
      ? { nodeId, replicaId, term }
      : { nodeId, replicaId: drawReplicaId(this.random), term, isFromState: true };
    const isAlone = shard.id === systemShardId || arcEnd > shard.arcEnd;
    const others = isAlone ? [] : this.holdersOf(shard).filter((other) => other !== nodeId);
    const replicas = [nodeId, ...others].slice(0, this.old.replication).map((home) => ({ nodeId: home }));
    return { ...shard, replicas, forced, ...(replicas.length > 1 && { adding: replicas.length - 1 }) };
  }

  /**
   * A split-off half gets a greater term than its parent shard, so that if the parent repeats the split, the duplicate
   * half is discarded.
   */
  private termOf({ split }: MapShard): number {
    return split === undefined ? this.firstTerm : this.termOf(this.shards.get(split.from) as MapShard) + termLeap;
  }

  private withoutSurvivor(shard: MapShard, outcome: 'lost' | 'emptied'): MapShard {
    const nodeId = this.nodeFor(shard);
    const forced: ForcedReplica = { nodeId, replicaId: drawReplicaId(this.random), term: this.termOf(shard) };
    if (outcome === 'lost') return { ...shard, replicas: [{ nodeId }], forced, isLost: true };
    // `adding` makes this a replica move, which ends when the leader has reported. Only then does the manager clear
    // `isEmpty` and add replicas.
    return { ...shard, replicas: [{ nodeId }], forced: { ...forced, isEmpty: true }, adding: 1 };
  }

  /**
   * Chooses the node for a shard that has no surviving replica. It avoids nodes where another shard's replica still
   * covers the range from before a split.
   */
  private nodeFor({ id, arcStart }: MapShard): NodeId {
    const startOf = (shardId: ShardId): number =>
      this.old.shards.find((one) => one.id === shardId)?.arcStart ?? arcStart;
    const free = this.plan.survey.survivors.filter(({ replicas }) =>
      replicas.every((one) => one.lastIndex === 0 || one.arcEnd <= arcStart || startOf(one.shardId) >= arcStart),
    );
    const home = free[id % free.length];
    if (home === undefined)
      throw new RingraftError(
        'BUSY',
        `cannot place shard ${id}: every surviving node is still splitting it from another shard. Run the command again shortly`,
      );
    return home.nodeId;
  }
}
