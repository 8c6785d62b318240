/**
 * Forced recovery after the loss of a majority, after TiKV's online unsafe recovery and etcd's `--force-new-cluster`. The steps are in
 * docs/internals/recovery.md, "Forced recovery". A run that was interrupted at any point can be repeated.
 */
import {
  isRingraftError,
  type NodeId,
  pause,
  type Random,
  RingraftError,
  randomId,
  withUnknownOutcome,
} from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import { type ClusterMap, generationOf, maxFrozenMs } from '../../protocol/wire/index.js';
import { fetchMap, type IndexClient, waitUntil } from '../../router/admin-tasks/index.js';
import { type RecoveryPlan, RecoveryPlanner } from './plan.js';
import { RecoveryMapBuilder } from './recovery-map.js';
import { checkLostNodesDown, findSurvivors, requestFromSurvivor, type SurveyDeps, surveyNode } from './survey.js';

const retryMs = 200;

export type RecoveryOptions = SurveyDeps & {
  readonly client: ClusterClient & IndexClient;
  readonly random: Random;
  readonly lost: readonly NodeId[];
  /** Whether ranges without a surviving replica start again empty. */
  readonly mayEmptyLostShards: boolean;
};

export class ForcedRecovery {
  constructor(private readonly options: RecoveryOptions) {}

  /** Surveys the survivors and returns a plan, without changing anything. */
  async plan(): Promise<RecoveryPlan> {
    const { options } = this;
    const { lost, mayEmptyLostShards } = options;
    await checkLostNodesDown(options.client, lost);
    const { map, nodeIds } = await this.findSurvivorsWithRetry();
    const knownNodes = [...map.nodes.map(({ id }) => id), ...(map.recovery?.lost ?? [])];
    const unknownNodes = lost.filter((node) => !knownNodes.includes(node));
    if (unknownNodes.length > 0) {
      const nodes = map.nodes.map(({ id }) => id).join(', ');
      throw new RingraftError(
        'NOT_FOUND',
        `cluster ${map.cluster} has no node ${unknownNodes.join(', ')}; it has ${nodes}`,
      );
    }
    const survivors = await Promise.all(nodeIds.map((node) => surveyNode(options, node)));
    return new RecoveryPlanner({ map, survivors }, mayEmptyLostShards).plan(lost);
  }

  /**
   * Finds the survivors. Retries while an interrupted recovery has reached only some of them; it reaches the others by
   * itself.
   */
  private async findSurvivorsWithRetry(): ReturnType<typeof findSurvivors> {
    const { clock, timeoutMs, lost } = this.options;
    for (const deadlineMs = clock.nowMs() + timeoutMs; ; await pause(clock, retryMs)) {
      try {
        return await findSurvivors(this.options, lost);
      } catch (error) {
        if (!isRingraftError(error, 'BUSY') || clock.nowMs() >= deadlineMs) throw error;
      }
    }
  }

  /**
   * Freezes the survivors of `previewedPlan`, plans again from their frozen state, and commits that plan. `onFinalPlan` is called
   * before anything is committed. An error's `happened` says whether the recovery may have taken place.
   */
  async execute(previewedPlan: RecoveryPlan, onFinalPlan: (plan: RecoveryPlan) => void): Promise<RecoveryPlan> {
    const { options } = this;
    const { clock, random } = options;
    const attempt = randomId(random).toString('hex');
    const plan = await this.freezeAndPlan(previewedPlan, attempt).catch((cause: unknown) => {
      if (!isRingraftError(cause)) throw cause;
      const message = `${cause.message}. Nothing was recovered; nodes that were paused for the recovery restart within ${maxFrozenMs / 1000} s`;
      throw new RingraftError(cause.code, message, { cause });
    });
    const nextMap = new RecoveryMapBuilder(plan, random).build(clock.wallMs());
    onFinalPlan(plan);
    const commits = plan.survey.survivors.map(({ nodeId, incarnation }) =>
      requestFromSurvivor(options, nodeId, { op: 'recovery', step: 'commit', attempt, incarnation, map: nextMap }),
    );
    // One acknowledgement is enough. A node that has already restarted after the first request refuses a retry.
    await Promise.any(commits).catch((error: AggregateError) => {
      throw withUnknownOutcome(error.errors[0], 'the recovery may have started; run the command again');
    });
    await Promise.allSettled(commits);
    return plan;
  }

  private async freezeAndPlan({ survey }: RecoveryPlan, attempt: string): Promise<RecoveryPlan> {
    const { options } = this;
    const { lost, mayEmptyLostShards } = options;
    const freezeRequest = { op: 'recovery', step: 'freeze', attempt, generation: generationOf(survey.map) } as const;
    await Promise.all(survey.survivors.map(({ nodeId }) => requestFromSurvivor(options, nodeId, freezeRequest)));
    const [{ map, nodeIds }] = await Promise.all([
      findSurvivors(options, lost),
      checkLostNodesDown(options.client, lost),
    ]);
    const survivors = await Promise.all(nodeIds.map((node) => surveyNode(options, node, attempt)));
    return new RecoveryPlanner({ map, survivors }, mayEmptyLostShards).plan(lost);
  }

  /**
   * Resolves with the map once the generation has a manager and each of its shards has a leader. Resolves with
   * undefined if the signal is aborted.
   */
  async waitUntilServing(generation: number, timeoutMs: number | undefined): Promise<ClusterMap | undefined> {
    const { client } = this.options;
    let map: ClusterMap | undefined;
    let unmetCondition = 'the cluster has no manager';
    const poll = async (): Promise<boolean> => {
      map = await fetchMap(client, this.options.timeoutMs);
      if (generationOf(map) < generation) return false;
      const { survivors = [] } = map.recovery ?? {};
      const nodes = map.nodes.filter(({ id, condition }) => survivors.includes(id) || condition === 'up');
      const statuses = await Promise.allSettled(
        nodes.map(({ id }) => client.admin.nodeStatus(id, this.options.timeoutMs)),
      );
      const replicas = statuses.flatMap((status) => (status.status === 'fulfilled' ? status.value.shards : []));
      const ledShards = new Set(replicas.filter(({ role }) => role === 'leader').map(({ shardId }) => shardId));
      const waiting = map.shards.filter(({ id, isLost }) => isLost !== true && !ledShards.has(id));
      unmetCondition = `shards without a leader: ${waiting.map(({ id }) => id).join(', ')}`;
      return waiting.length === 0;
    };
    const waiting = {
      describeUnmet: () => `${unmetCondition}; run the command again`,
      timeoutMs,
      poll,
      onTransientError: () => {},
    };
    return (await waitUntil(this.options, waiting)) ? map : undefined;
  }
}
