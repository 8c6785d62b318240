/**
 * The cluster under measurement: starts and stops its nodes, follows their logs, and detects when it has settled.
 *
 * Invariants:
 * 1. A node that exits without being stopped is a violation.
 * 2. After `abandon` no node is started.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError, messageOf } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import type { ClusterMap, NodeStatus } from '../../src/protocol/wire/index.js';
import type { Violations } from '../crash/violations.js';
import type { TestCluster } from '../support/cluster.js';
import { Stopped } from '../support/program-runner.js';
import { lastLines, NodeLogs } from './node-logs.js';

/** Only guards against a hang; it is not a performance threshold. */
const settleLimitMs = 600_000;
const statusTimeoutMs = 5000;
const explainedShards = 3;

/** The cluster map and the status of every node at one moment. */
export type Survey = { readonly map: ClusterMap; readonly statuses: readonly NodeStatus[] };

export type StartedNode = {
  readonly pid: number;
  /** By `performance.now()`. */
  readonly startedMs: number;
  /** The time at which the node logged that it serves. It never settles if the node exits first. */
  readonly servingMs: Promise<number>;
};

export class MeasuredCluster {
  readonly logs: NodeLogs;
  /** The timeout of `until`. */
  maxWaitMs = settleLimitMs;
  private ids: readonly string[];
  private readonly abandonment = new AbortController();

  constructor(
    readonly cluster: TestCluster,
    private readonly violations: Violations,
  ) {
    this.ids = cluster.nodeIds;
    this.logs = new NodeLogs((node, line) => {
      if (!this.isGivenUp) violations.add(`${node} logged: ${line.slice(0, 2000)}`);
    });
  }

  /** Aborted once the run is given up. */
  get givenUp(): AbortSignal {
    return this.abandonment.signal;
  }

  get isGivenUp(): boolean {
    return this.givenUp.aborted;
  }

  /** The nodes that a survey queries. */
  get nodeIds(): readonly string[] {
    return this.ids;
  }

  /** Starts a node that is in no configuration. */
  join(id: string, zone: string, extra: readonly string[] = []): StartedNode {
    this.cluster.joins(id, zone);
    this.ids = [...this.ids, id];
    return this.start(id, extra);
  }

  /** The node is gone for good. */
  forget(id: string): void {
    this.ids = this.ids.filter((other) => other !== id);
  }

  /** `extra`: further arguments of kvd. */
  start(id: string, extra: readonly string[] = []): StartedNode {
    if (this.isGivenUp) throw new Stopped();
    const startedMs = performance.now();
    const node = this.cluster.startNode(id, extra);
    let say: (atMs: number) => void = () => {};
    const servingMs = new Promise<number>((resolve) => {
      say = resolve;
    });
    this.logs.follow(id, node, () => say(performance.now()));
    void node.exited.then((code) => {
      if (!node.child.killed && !this.isGivenUp)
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

  async untilEnded(id: string): Promise<void> {
    await this.cluster.nodeOf(id).exited;
  }

  /** Sends SIGTERM, and returns how long the node took to exit. */
  async stopCleanly(id: string): Promise<number> {
    const node = this.cluster.nodeOf(id);
    const beganMs = performance.now();
    node.child.kill('SIGTERM');
    const code = await node.exited;
    // A node that has only just started has no signal handler yet, and nothing to shut down.
    const wasStarting = node.child.signalCode === 'SIGTERM';
    if (code !== 0 && !wasStarting && !this.isGivenUp)
      this.violations.add(`${id} did not stop cleanly (exit code ${code})`);
    return performance.now() - beganMs;
  }

  /** From now on, the exit of a node is not a violation. */
  abandon(): void {
    this.abandonment.abort();
  }

  /** Starts every node and connects as soon as one responds. */
  async startAll(timeoutMs: number, extra: readonly string[] = []): Promise<RingraftClient> {
    for (const id of this.nodeIds) this.start(id, extra);
    return await this.until('a node answers', () => this.cluster.client(timeoutMs), 50);
  }

  async survey(client: RingraftClient): Promise<Survey> {
    const { map } = await client.map(statusTimeoutMs);
    return { map, statuses: await Promise.all(this.nodeIds.map((id) => client.nodeStatus(id, statusTimeoutMs))) };
  }

  /** Until every replica holds and has applied as much as its leader; there must be no writes meanwhile. */
  untilLevel(client: RingraftClient, intervalMs = 200): Promise<Survey> {
    return this.untilAll(client, 'the replicas are level', isLevel, intervalMs);
  }

  /** Waits until all replicas have caught up and every shard is led by its preferred node. */
  untilSettled(client: RingraftClient, intervalMs = 200): Promise<Survey> {
    const isSettled = (survey: Survey, at: number): boolean => isAtHome(survey, at) && isLevel(survey, at);
    return this.untilAll(client, 'leaders are at home and replicas level', isSettled, intervalMs);
  }

  untilAtHome(client: RingraftClient, intervalMs = 200): Promise<Survey> {
    return this.untilAll(client, 'leaders are at home', isAtHome, intervalMs);
  }

  private untilAll(
    client: RingraftClient,
    what: string,
    holds: (survey: Survey, at: number) => boolean,
    intervalMs: number,
  ): Promise<Survey> {
    const look = async (): Promise<Survey> => {
      const survey = await this.survey(client);
      const failing = survey.map.shards.flatMap((_, at) => (holds(survey, at) ? [] : [at]));
      if (failing.length === 0) return survey;
      const some = failing.slice(0, explainedShards).map((at) => explained(survey, at));
      throw new NotYet(`${failing.length} of ${survey.map.shards.length} shards are not: ${some.join('; ')}`);
    };
    return this.until(what, look, intervalMs);
  }

  /** Repeats `look` until it succeeds. Operating errors and `NotYet` count as not yet. */
  async until<T>(what: string, look: () => Promise<T>, intervalMs: number): Promise<T> {
    const deadlineMs = performance.now() + this.maxWaitMs;
    for (;;) {
      if (this.isGivenUp) throw new Stopped();
      try {
        return await look();
      } catch (error) {
        if (!isRingraftError(error) && !(error instanceof NotYet)) throw error;
        if (performance.now() > deadlineMs) {
          throw new Error(`not within ${this.maxWaitMs / 1000} s: ${what}: ${messageOf(error)}`);
        }
      }
      await sleep(intervalMs);
    }
  }
}

export class NotYet extends Error {}

/** The preferred leader of a shard. */
export const homeOf = ({ shards }: ClusterMap, at: number): string => shards[at]?.replicas[0]?.nodeId ?? '';

const replicasOf = ({ map, statuses }: Survey, at: number): { nodeId: string; shard: NodeStatus['shards'][number] }[] =>
  statuses.flatMap(({ nodeId, shards }) =>
    shards.filter(({ shardId }) => shardId === map.shards[at]?.id).map((shard) => ({ nodeId, shard })),
  );

function isAtHome(survey: Survey, at: number): boolean {
  const leaders = replicasOf(survey, at).filter(({ shard }) => shard.role === 'leader');
  return leaders.length === 1 && leaders[0]?.nodeId === homeOf(survey.map, at);
}

function isLevel(survey: Survey, at: number): boolean {
  const replicas = replicasOf(survey, at);
  const last = replicas[0]?.shard.lastIndex;
  return (
    replicas.length === survey.map.shards[at]?.replicas.length &&
    replicas.some(({ shard }) => shard.role === 'leader') &&
    replicas.every(({ shard }) => shard.damage === null && shard.lastIndex === last && shard.appliedIndex === last)
  );
}

function explained(survey: Survey, at: number): string {
  const places = replicasOf(survey, at).map(({ nodeId, shard }) => {
    const { role, term, appliedIndex, commitIndex, lastIndex } = shard;
    return `${nodeId} ${role} term ${term} applied ${appliedIndex} committed ${commitIndex} last ${lastIndex}`;
  });
  return `shard ${survey.map.shards[at]?.id} at home on ${homeOf(survey.map, at)} (${places.join(', ')})`;
}

/** The highest term of every shard, by position in the map. */
export const termsOf = (survey: Survey): readonly number[] =>
  survey.map.shards.map((_, at) => Math.max(0, ...replicasOf(survey, at).map(({ shard }) => shard.term)));
