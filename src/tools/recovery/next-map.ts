/**
 * The first map of the next generation. It holds the whole decision of a recovery: each node carries it out when it starts with the map.
 *
 * Terms, revisions, the epoch and bucket ids leap over what the lost nodes may have given. Shard ids cannot, since they count the shards.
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
      // Maps that the lost nodes made after the old one are of another history.
      branches: withBranch(old.branches, [old.epoch + 1, random.nextU32() || 1]),
      recovery: {
        ...{ generation: generationOf(old) + 1, atMs: wallMs, fromEpoch: old.epoch, survivors },
        lost: [...new Set([...(old.recovery?.lost ?? []), ...plan.lost])],
        revision: this.firstRevision(),
        shardCount: old.shards.length,
        // The operator's clock may be behind.
        locksHeldUntilMs:
          this.replicas.reduce((max, { lastWriteMs }) => Math.max(max, lastWriteMs), wallMs) + lockHoldMs,
      },
    };
  }

  /** Above the leap of an earlier recovery too, which the chosen replica may not have applied. */
  firstRevision(): number {
    const before = this.old.recovery?.revision ?? 0;
    return this.replicas.reduce((max, { revision }) => Math.max(max, revision), before) + revisionLeap;
  }

  /** A bucket that a shard has dropped was removed, even if that change of the map is lost. */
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
    // A move that was under way is planned again. The replicas that it has made are tolerated until the leader has dropped them.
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
   * The other survivors stay homes of the shard, so each keeps its old state until the chosen replica leads, and is copied to at once.
   * A replica that has a split to repeat stays alone, because its halves inherit its voters. So does the system shard: every node has the map.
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

  /** A half gets a greater term than the shard that it was cut off, so a half that this one splits off again is given up. */
  private termOf({ split }: MapShard): number {
    return split === undefined ? this.firstTerm : this.termOf(this.shards.get(split.from) as MapShard) + termLeap;
  }

  private withoutSurvivor(shard: MapShard, outcome: 'lost' | 'emptied'): MapShard {
    const nodeId = this.homeFor(shard);
    const forced: ForcedReplica = { nodeId, replicaId: drawReplicaId(this.random), term: this.termOf(shard) };
    if (outcome === 'lost') return { ...shard, replicas: [{ nodeId }], forced, isLost: true };
    // As a move, which ends when the leader has reported: only then does the manager take `isEmpty` back and add replicas.
    return { ...shard, replicas: [{ nodeId }], forced: { ...forced, isEmpty: true }, adding: 1 };
  }

  /** Not a node whose replica of another shard still has the range, from before a split. */
  private homeFor({ id, arcStart }: MapShard): NodeId {
    const startOf = (shardId: ShardId): number =>
      this.old.shards.find((one) => one.id === shardId)?.arcStart ?? arcStart;
    const free = this.plan.survey.survivors.filter(({ replicas }) =>
      replicas.every((one) => one.lastIndex === 0 || one.arcEnd <= arcStart || startOf(one.shardId) >= arcStart),
    );
    const home = free[id % free.length];
    if (home === undefined)
      throw new RingraftError('BUSY', `every survivor is still splitting shard ${id} off another one`);
    return home.nodeId;
  }
}
