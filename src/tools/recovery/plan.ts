/**
 * Plans a forced recovery: decides the outcome for each shard from a survey of the surviving nodes. It does no I/O.
 *
 * Invariants:
 * 1. A forced shard continues from the newest surviving log, by Raft's own comparison (§5.4.1). That log has every
 *    committed entry that any survivor has. The one exception is an older replica with the last copy of a split-off
 *    half (`chooseSourceReplica`).
 * 2. Every position on the ring has one source. A chosen replica that has not applied a split still has the keys of the
 *    upper half, and splits again. Its new child shard is kept only if no replica of that child shard survives;
 *    otherwise the surviving child shard is forced.
 */
import { type BucketId, type NodeId, noReplica, type ShardId, systemShardId } from '../../base/index.js';
import {
  allShards,
  type ClusterMap,
  type MapShard,
  type PreparedKey,
  removedBucketsOf,
  type SurveyedReplica,
} from '../../protocol/wire/index.js';
import type { SurvivorSurvey } from './survey.js';

export type SourceReplica = SurveyedReplica & { readonly nodeId: NodeId };

export const hasLog = ({ replicaId }: SurveyedReplica): boolean => replicaId !== noReplica;

/**
 * The outcome for one shard:
 * - `majority`: a majority survives, and Raft continues by itself.
 * - `forced`: `source` becomes the sole voter.
 * - `lost`: no replica survives, and the range stays unavailable.
 * - `emptied`: no replica survives, and the shard starts again without data.
 */
export type ShardPlan = { readonly shard: MapShard } & (
  | {
      readonly outcome: 'majority' | 'forced';
      /**
       * The replica that the shard continues from. It belongs to the parent shard if the split that creates this one
       * has yet to be applied.
       */
      readonly source: SourceReplica;
      /** The surviving nodes whose replicas are voters. */
      readonly voters: readonly NodeId[];
    }
  | { readonly outcome: 'lost' | 'emptied' }
);

export type RecoveryPlan = {
  readonly survey: SurvivorSurvey;
  /** The nodes named as lost that are still in the map. */
  readonly lost: readonly NodeId[];
  /** The plans in the order of shard ids, the system shard first. */
  readonly shards: readonly ShardPlan[];
  /** The keys of prepared transactions, which may end up partly applied. Up to 100 per shard are listed. */
  readonly prepared: readonly PreparedKey[];
  readonly preparedCount: number;
  /**
   * The greatest id of a bucket that has keys on the survivors but is in no surviving map, or 0. Such keys are dropped.
   */
  readonly unknownBucketId: number;
  /** False if a recovery would change no shard. */
  readonly isNeeded: boolean;
};

export class RecoveryPlanner {
  private readonly replicas = new Map<ShardId, SourceReplica[]>();
  private readonly plans = new Map<ShardId, ShardPlan>();

  constructor(
    private readonly survey: SurvivorSurvey,
    private readonly mayEmptyLostShards: boolean,
  ) {
    for (const { nodeId, replicas } of survey.survivors) {
      for (const replica of replicas)
        this.replicas.set(replica.shardId, [...(this.replicas.get(replica.shardId) ?? []), { ...replica, nodeId }]);
    }
  }

  plan(namedLostNodes: readonly NodeId[]): RecoveryPlan {
    const { survey } = this;
    const { map } = survey;
    // Parents are planned first: a child shard has a greater id than its parent shard.
    for (const shard of allShards(map).toSorted((a, b) => a.id - b.id)) this.plans.set(shard.id, this.planShard(shard));
    const shards = [...this.plans.values()];
    const sources = new Set(shards.flatMap((plan) => ('source' in plan ? [plan.source] : [])));
    const lost = namedLostNodes.filter((node) => map.nodes.some(({ id }) => id === node));
    const isChanged = ({ outcome, shard }: ShardPlan): boolean =>
      outcome === 'lost' ? shard.isLost !== true || lost.length > 0 : outcome !== 'majority';
    return {
      survey,
      lost,
      shards,
      prepared: [...sources].flatMap(({ prepared }) => prepared),
      preparedCount: [...sources].reduce((sum, { preparedCount }) => sum + preparedCount, 0),
      unknownBucketId: this.unknownBucketId(),
      isNeeded: shards.some(isChanged),
    };
  }

  private unknownBucketId(): number {
    const { map } = this.survey;
    const lastSeenBucketId = [...this.replicas.values()]
      .flat()
      .reduce((max, { lastBucketId }) => Math.max(max, lastBucketId), 0);
    const isKnown =
      map.buckets.some(({ id }) => id === lastSeenBucketId) || removedBucketsOf(map).has(lastSeenBucketId as BucketId);
    return isKnown ? 0 : lastSeenBucketId;
  }

  /** Sorts replicas by their logs, newest first. */
  sortByLogRecency(replicas: readonly SourceReplica[]): readonly SourceReplica[] {
    return replicas.toSorted(
      (a, b) =>
        b.lastTerm - a.lastTerm ||
        b.lastIndex - a.lastIndex ||
        Number(hasLog(b)) - Number(hasLog(a)) ||
        Number(a.isDamaged) - Number(b.isDamaged),
    );
  }

  private candidatesOf(shardId: ShardId): readonly SourceReplica[] {
    return this.sortByLogRecency((this.replicas.get(shardId) ?? []).filter(({ lastIndex }) => lastIndex > 0));
  }

  /**
   * Chooses the newest replica that still has the keys of every child shard without a survivor. A learner discards
   * the child shard when it applies a split, so an older replica may have the last copy of those keys.
   */
  private chooseSourceReplica({ id }: MapShard, newestFirst: readonly SourceReplica[]): SourceReplica | undefined {
    const childArcStarts = this.survey.map.shards
      .filter((childShard) => childShard.split?.from === id && this.candidatesOf(childShard.id).length === 0)
      .map(({ arcStart }) => arcStart)
      .filter((start) => newestFirst.some(({ arcEnd }) => arcEnd > start));
    return newestFirst.find(({ arcEnd }) => childArcStarts.every((start) => arcEnd > start));
  }

  private planShard(shard: MapShard): ShardPlan {
    const survivingReplicas = this.replicas.get(shard.id) ?? [];
    const candidates = this.candidatesOf(shard.id);
    const source = this.chooseSourceReplica(shard, candidates);
    const parentPlan = shard.split && this.plans.get(shard.split.from);
    const unsplitParentPlan =
      parentPlan !== undefined && 'source' in parentPlan && parentPlan.source.arcEnd > shard.arcStart
        ? parentPlan
        : undefined;
    if (source === undefined) {
      if (unsplitParentPlan !== undefined) return { ...unsplitParentPlan, shard };
      // The system shard is rebuilt from the map, so it can always start empty.
      return { shard, outcome: this.mayEmptyLostShards || shard.id === systemShardId ? 'emptied' : 'lost' };
    }
    const { voters, nodes = {} } = source.configuration;
    const votingReplicas = survivingReplicas.filter(
      ({ replicaId, nodeId }) => voters.includes(replicaId) && nodes[replicaId] === nodeId,
    );
    // If the source has no log, its state is newer than every surviving log. It then has committed entries that an
    // elected leader would lack, so the shard must be forced.
    const isElectable = hasLog(source) && canElect(candidates, survivingReplicas);
    const canKeepMajority =
      isElectable && unsplitParentPlan?.outcome !== 'forced' && !hasLostSplit(survivingReplicas, this.survey.map);
    return canKeepMajority
      ? { shard, outcome: 'majority', source, voters: votingReplicas.map(({ nodeId }) => nodeId) }
      : { shard, outcome: 'forced', source, voters: [source.nodeId] };
  }
}

/** Whether a majority of voters is among `survivingReplicas`. A joint configuration needs a majority on both sides. */
function hasMajority(
  { configuration: { voters, outgoing } }: SourceReplica,
  survivingReplicas: readonly SourceReplica[],
): boolean {
  const isMajority = (voterSet: readonly number[]): boolean =>
    2 * voterSet.filter((id) => survivingReplicas.some(({ replicaId }) => replicaId === id)).length > voterSet.length;
  return isMajority(voters) && (outgoing.length === 0 || isMajority(outgoing));
}

/**
 * Whether the survivors can elect a leader. The newest log may be a learner's, and a candidate counts votes by its own
 * configuration.
 */
function canElect(newestFirst: readonly SourceReplica[], survivingReplicas: readonly SourceReplica[]): boolean {
  const candidate = newestFirst.find(({ replicaId, configuration: { voters, outgoing } }) =>
    [...voters, ...outgoing].includes(replicaId),
  );
  if (candidate === undefined) return false;
  // A replica with a newer log refuses its vote.
  const grantingVoters = survivingReplicas.filter(
    ({ lastTerm, lastIndex }) => (lastTerm - candidate.lastTerm || lastIndex - candidate.lastIndex) <= 0,
  );
  return hasMajority(candidate, grantingVoters) && hasMajority(newestFirst[0] as SourceReplica, survivingReplicas);
}

/**
 * Whether a log has a split that is in no surviving map. Its replica would wait forever for a map with the new child
 * shard. Forcing the shard removes that entry from the log.
 */
const hasLostSplit = (survivingReplicas: readonly SourceReplica[], { shards }: ClusterMap): boolean =>
  survivingReplicas.some(({ splitsInto }) => splitsInto > shards.length);
