/**
 * The cluster under measurement: starts and stops its nodes, follows their logs, and detects when it has settled.
 *
 * Invariants:
 * 1. A node that exits without being stopped is a violation.
 * 2. After `abandon` no node is started.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError, messageOf } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type { ClusterMap, NodeStatus } from '../../../../src/protocol/wire/index.js';
import type { TestCluster } from '../../../support/cluster.js';
import { RunStoppedError } from '../../../support/program-runner.js';
import type { ViolationLog } from '../../crash/violations.js';
import { lastLines, NodeLogs } from './node-logs.js';

/** Only guards against a hang; it is not a performance threshold. */
const settleTimeoutMs = 600_000;
const statusTimeoutMs = 5000;
const maxDescribedShards = 3;

/** The cluster map and the status of every node at one moment. */
export type ClusterSurvey = { readonly map: ClusterMap; readonly statuses: readonly NodeStatus[] };

export type StartedNode = {
  readonly pid: number;
  /** By `performance.now()`. */
  readonly startedMs: number;
  /** The time at which the node logged that it serves. It never settles if the node exits first. */
  readonly servingMs: Promise<number>;
};

export class MeasuredCluster {
  readonly logs: NodeLogs;
  /** The timeout of `waitUntil`. */
  maxWaitMs = settleTimeoutMs;
  private ids: readonly string[];
  private readonly abortController = new AbortController();

  constructor(
    readonly cluster: TestCluster,
    private readonly violations: ViolationLog,
  ) {
    this.ids = cluster.nodeIds;
    this.logs = new NodeLogs((node, line) => {
      if (!this.isAborted) violations.add(`${node} logged: ${line.slice(0, 2000)}`);
    });
  }

  /** Aborted once the run is given up. */
  get abortSignal(): AbortSignal {
    return this.abortController.signal;
  }

  get isAborted(): boolean {
    return this.abortSignal.aborted;
  }

  /** The nodes that a survey queries. */
  get nodeIds(): readonly string[] {
    return this.ids;
  }

  /** Starts a node that is in no configuration. */
  join(id: string, zone: string, extraArgs: readonly string[] = []): StartedNode {
    this.cluster.markAsJoining(id, zone);
    this.ids = [...this.ids, id];
    return this.start(id, extraArgs);
  }

  /** The node is gone for good. */
  forget(id: string): void {
    this.ids = this.ids.filter((otherId) => otherId !== id);
  }

  /** `extraArgs`: further arguments of kvd. */
  start(id: string, extraArgs: readonly string[] = []): StartedNode {
    if (this.isAborted) throw new RunStoppedError();
    const startedMs = performance.now();
    const node = this.cluster.startNode(id, extraArgs);
    let onServing: (atMs: number) => void = () => {};
    const servingMs = new Promise<number>((resolve) => {
      onServing = resolve;
    });
    this.logs.follow(id, node, () => onServing(performance.now()));
    void node.exited.then((code) => {
      if (!node.child.killed && !this.isAborted)
        this.violations.add(`${id} ended by itself (exit code ${code}):\n${lastLines(node)}`);
    });
    return { pid: node.child.pid ?? 0, startedMs, servingMs };
  }

  pidOf(id: string): number {
    return this.cluster.nodeOf(id).child.pid ?? 0;
  }

  /** Does not wait for the process to exit. */
  kill(id: string): void {
    this.cluster.nodeOf(id).child.kill('SIGKILL');
  }

  async waitForExit(id: string): Promise<void> {
    await this.cluster.nodeOf(id).exited;
  }

  /** Sends SIGTERM, and returns how long the node took to exit. */
  async stopCleanly(id: string): Promise<number> {
    const node = this.cluster.nodeOf(id);
    const startedMs = performance.now();
    node.child.kill('SIGTERM');
    const code = await node.exited;
    // A node that has only just started has no signal handler yet, and nothing to shut down.
    const wasStarting = node.child.signalCode === 'SIGTERM';
    if (code !== 0 && !wasStarting && !this.isAborted)
      this.violations.add(`${id} did not stop cleanly (exit code ${code})`);
    return performance.now() - startedMs;
  }

  /** From now on, the exit of a node is not a violation. */
  abandon(): void {
    this.abortController.abort();
  }

  /** Starts every node and connects as soon as one responds. */
  async startAll(timeoutMs: number, extraArgs: readonly string[] = []): Promise<DirectClient> {
    for (const id of this.nodeIds) this.start(id, extraArgs);
    return await this.waitUntil('a node answers', () => this.cluster.client(timeoutMs), 50);
  }

  async survey(client: DirectClient): Promise<ClusterSurvey> {
    const { map } = await client.map(statusTimeoutMs);
    return { map, statuses: await Promise.all(this.nodeIds.map((id) => client.admin.nodeStatus(id, statusTimeoutMs))) };
  }

  /** Until every replica holds and has applied as much as its leader; there must be no writes meanwhile. */
  waitUntilCaughtUp(client: DirectClient, intervalMs = 200): Promise<ClusterSurvey> {
    return this.waitForAllShards(client, 'the replicas are level', isCaughtUp, intervalMs);
  }

  /** Waits until all replicas have caught up and every shard is led by its preferred node. */
  waitUntilSettled(client: DirectClient, intervalMs = 200): Promise<ClusterSurvey> {
    const isSettled = (survey: ClusterSurvey, shardIndex: number): boolean =>
      hasPreferredLeader(survey, shardIndex) && isCaughtUp(survey, shardIndex);
    return this.waitForAllShards(client, 'leaders are at home and replicas level', isSettled, intervalMs);
  }

  waitForPreferredLeaders(client: DirectClient, intervalMs = 200): Promise<ClusterSurvey> {
    return this.waitForAllShards(client, 'leaders are at home', hasPreferredLeader, intervalMs);
  }

  private waitForAllShards(
    client: DirectClient,
    description: string,
    predicate: (survey: ClusterSurvey, shardIndex: number) => boolean,
    intervalMs: number,
  ): Promise<ClusterSurvey> {
    const poll = async (): Promise<ClusterSurvey> => {
      const survey = await this.survey(client);
      const failingShards = survey.map.shards.flatMap((_, shardIndex) =>
        predicate(survey, shardIndex) ? [] : [shardIndex],
      );
      if (failingShards.length === 0) return survey;
      const descriptions = failingShards
        .slice(0, maxDescribedShards)
        .map((shardIndex) => describeShard(survey, shardIndex));
      throw new NotYet(
        `${failingShards.length} of ${survey.map.shards.length} shards are not: ${descriptions.join('; ')}`,
      );
    };
    return this.waitUntil(description, poll, intervalMs);
  }

  /** Repeats `poll` until it succeeds. Operating errors and `NotYet` count as not yet. */
  async waitUntil<T>(description: string, poll: () => Promise<T>, intervalMs: number): Promise<T> {
    const deadlineMs = performance.now() + this.maxWaitMs;
    for (;;) {
      if (this.isAborted) throw new RunStoppedError();
      try {
        return await poll();
      } catch (error) {
        if (!isRingraftError(error) && !(error instanceof NotYet)) throw error;
        if (performance.now() > deadlineMs) {
          throw new Error(`not within ${this.maxWaitMs / 1000} s: ${description}: ${messageOf(error)}`);
        }
      }
      await sleep(intervalMs);
    }
  }
}

export class NotYet extends Error {}

/** The preferred leader of a shard. */
export const preferredLeaderOf = ({ shards }: ClusterMap, shardIndex: number): string =>
  shards[shardIndex]?.replicas[0]?.nodeId ?? '';

const replicasOf = (
  { map, statuses }: ClusterSurvey,
  shardIndex: number,
): { nodeId: string; shard: NodeStatus['shards'][number] }[] =>
  statuses.flatMap(({ nodeId, shards }) =>
    shards.filter(({ shardId }) => shardId === map.shards[shardIndex]?.id).map((shard) => ({ nodeId, shard })),
  );

function hasPreferredLeader(survey: ClusterSurvey, shardIndex: number): boolean {
  const leaders = replicasOf(survey, shardIndex).filter(({ shard }) => shard.role === 'leader');
  return leaders.length === 1 && leaders[0]?.nodeId === preferredLeaderOf(survey.map, shardIndex);
}

function isCaughtUp(survey: ClusterSurvey, shardIndex: number): boolean {
  const replicas = replicasOf(survey, shardIndex);
  const lastIndex = replicas[0]?.shard.lastIndex;
  return (
    replicas.length === survey.map.shards[shardIndex]?.replicas.length &&
    replicas.some(({ shard }) => shard.role === 'leader') &&
    replicas.every(
      ({ shard }) => shard.damage === null && shard.lastIndex === lastIndex && shard.appliedIndex === lastIndex,
    )
  );
}

function describeShard(survey: ClusterSurvey, shardIndex: number): string {
  const replicaTexts = replicasOf(survey, shardIndex).map(({ nodeId, shard }) => {
    const { role, term, appliedIndex, commitIndex, lastIndex } = shard;
    return `${nodeId} ${role} term ${term} applied ${appliedIndex} committed ${commitIndex} last ${lastIndex}`;
  });
  return `shard ${survey.map.shards[shardIndex]?.id} at home on ${preferredLeaderOf(survey.map, shardIndex)} (${replicaTexts.join(', ')})`;
}

/** The highest term of every shard, by position in the map. */
export const termsOf = (survey: ClusterSurvey): readonly number[] =>
  survey.map.shards.map((_, shardIndex) =>
    Math.max(0, ...replicasOf(survey, shardIndex).map(({ shard }) => shard.term)),
  );
