/**
 * Tests leaderless buckets under faults. Clients on every nats-server read and write a few keys, and pass contexts that
 * were read at one node to another. The keys change every few seconds. At the end, with all faults healed, every
 * replica of every key is read and checked.
 *
 * Call order: `start`, faults, heal, `stop`, `finish`.
 */
import {
  type Clock,
  isRingraftError,
  messageOf,
  pause,
  type Random,
  RingraftError,
} from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { pick, type ShardKeys } from '../../../../src/tools/checker/index.js';
import type { ChaosLimits } from '../limits.js';
import { startOpenLoop } from '../open-loop.js';
import { type AnsweredShare, LeaderlessAvailability, meetsTarget, responseDeadlineMs } from './availability.js';
import {
  drawAction,
  findViolations,
  type KeyObservation,
  type LeaderlessAction,
  type LeaderlessBucketName,
  type LeaderlessWrite,
  plainWrite,
  readKey,
} from './buckets.js';
import { ConvergenceCheck, type ConvergenceResult, formatDifference } from './convergence.js';

export type LeaderlessRunDeps = {
  readonly clock: Clock;
  readonly limits: ChaosLimits;
  readonly newRandom: () => Random;
  readonly names: readonly LeaderlessBucketName[];
  readonly hosts: readonly string[];
  readonly shards: ShardKeys;
  /** Operations per second, per client and bucket. */
  readonly perSecond: number;
  /**
   * Connects a client to the host's nats-server only. With `node`, the client sends requests to that node only. The run
   * closes the client.
   */
  readonly connect: (host: string, node?: string) => Promise<DirectClient>;
  /** If set, the workloads use these clients, and `connect` serves only to compare the replicas. */
  readonly connectApplication?: ((host: string) => Promise<KeyClient>) | undefined;
  /** Appends a line to the run's history. */
  readonly record: (line: object) => void;
  readonly onViolation: (workload: LeaderlessBucketName, description: string) => void;
};

export type LeaderlessReport = {
  readonly workload: LeaderlessBucketName;
  readonly ok: number;
  readonly failed: number;
  readonly unknown: number;
  readonly keysJudged: number;
  /**
   * The number of keys on which a replaced value legitimately reappeared, because its write was sent twice or its
   * replicas were partitioned.
   */
  readonly returned: number;
};

export type LeaderlessRunResult = {
  readonly workloads: readonly LeaderlessReport[];
  /**
   * The shares that completed in time, for clients that could reach a live node: first all operations except
   * increments, then increments.
   */
  readonly answered: AnsweredShare;
  readonly incrementsAnswered: AnsweredShare;
  readonly isAnsweredEnough: boolean;
  /** The time from the end of the workload until all replicas were equal. */
  readonly equalAfterMs: number;
  readonly violations: number;
  /** Descriptions of the first violations. */
  readonly found: readonly { readonly workload: LeaderlessBucketName; readonly what: string }[];
};

/** A write, updated as it progresses. `completed` is `Infinity` until it is acknowledged. */
type TrackedWrite = Omit<LeaderlessWrite, 'completed' | 'mayRepeat'> & {
  completed: number;
  endedMs: number;
  isQuorumMet: boolean;
};

type LeaderlessKeyState = {
  readonly bucket: LeaderlessBucketName;
  readonly name: string;
  /** The writes, except those that definitely did not happen. */
  readonly writes: Set<TrackedWrite>;
  /** Values that were read but never written. Each is reported once. */
  readonly unexplainedValues: Set<string>;
  /** The latest response that any client received for this key. */
  observation: KeyObservation | undefined;
};

type ActionOutcome = {
  readonly kind: 'ok' | 'refused' | 'failed' | 'unknown';
  readonly observation?: KeyObservation;
  readonly why?: string;
};

type Counts = { ok: number; failed: number; unknown: number };

/**
 * The interval from the start of a fault until it is observed. A request in flight during it may have been sent twice.
 */
type FaultOnset = { readonly fromMs: number; toMs: number };

/**
 * Keys change this often. Each key then gets so few writes that a wrong result is rarely overwritten before the check.
 */
const generationMs = 5000;
const keysPerGeneration = 10;
const maxKeptViolations = 50;
/** The timeout of one attempt of a request that is retried until it succeeds. */
const attemptMs = 10_000;
const attemptPauseMs = 100;
/** No client retries sooner than this, unless a node disappears. */
const minRetryDelayMs = 40;

export class LeaderlessRun {
  private readonly clients = new Map<string, KeyClient>();
  private readonly keys: LeaderlessKeyState[] = [];
  private readonly currentKeys = new Map<
    LeaderlessBucketName,
    { readonly generation: number; readonly keys: readonly LeaderlessKeyState[] }
  >();
  private readonly counts: ReadonlyMap<LeaderlessBucketName, Counts>;
  private readonly onsets: FaultOnset[] = [];
  private readonly inFlight = new Set<Promise<void>>();
  private readonly availability = new LeaderlessAvailability();
  private startedMs = 0;
  private isRunning = false;
  private valueCount = 0;
  private violations = 0;
  private readonly found: { workload: LeaderlessBucketName; what: string }[] = [];

  constructor(private readonly deps: LeaderlessRunDeps) {
    this.counts = new Map(deps.names.map((name) => [name, { ok: 0, failed: 0, unknown: 0 }]));
  }

  async start(): Promise<void> {
    const { clock, hosts, names, connect, connectApplication, newRandom, perSecond } = this.deps;
    for (const host of hosts) this.clients.set(host, await (connectApplication ?? connect)(host));
    // Warms up, because a node that has just started is slow on its first requests.
    for (const name of names) {
      const unservedReason = await this.waitUntilServed(undefined, [name]);
      if (unservedReason !== undefined)
        throw new RingraftError('UNREACHABLE', `the cluster does not serve: ${unservedReason}`);
    }
    this.startedMs = clock.nowMs();
    this.isRunning = true;
    for (const host of hosts) {
      for (const name of names) {
        const random = newRandom();
        const startAction = (): void => {
          const task = this.runAction(host, name, random).finally(() => this.inFlight.delete(task));
          this.inFlight.add(task);
        };
        startOpenLoop(clock, random, perSecond, () => this.isRunning, startAction);
      }
    }
  }

  /**
   * Waits until the client of every host with a nats-server has completed a write and a read on every shard. On a
   * timeout it resolves with what is missing. Keeping a fault active until then reveals a loss of availability on a
   * machine of any speed. The shards use the buckets in rotation, and these keys are not checked.
   */
  async waitUntilServed(signal?: AbortSignal, names = this.deps.names): Promise<string | undefined> {
    const { clock, limits, shards } = this.deps;
    const deadlineMs = clock.nowMs() + limits.recoveryMs;
    const retryUntilAnswered = async (request: () => Promise<unknown>): Promise<string | undefined> => {
      while (signal?.aborted !== true) {
        try {
          await request();
          break;
        } catch (error) {
          if (!isRingraftError(error)) throw error;
          if (clock.nowMs() >= deadlineMs) return `${error.code}: ${messageOf(error)}`;
        }
        await pause(clock, attemptPauseMs);
      }
      return undefined;
    };
    const connectedClients = [...this.clients].filter(
      ([host]) => !this.availability.isDisconnected(host, this.nowMs()),
    );
    const requests = connectedClients.flatMap(([host, client]) =>
      shards.ids.map(async (shard, index) => {
        const name = names[index % names.length] as LeaderlessBucketName;
        const key = shards.keyOnShard(`${name}/served`, index);
        const reason =
          (await retryUntilAnswered(() => plainWrite(name, 'served').run(client, name, key, attemptMs))) ??
          (await retryUntilAnswered(() => readKey(client, name, key, attemptMs)));
        return reason && `${host} gets no answer from shard ${shard} of the leaderless bucket ${name} (${reason})`;
      }),
    );
    return (await Promise.all(requests)).find((reason) => reason !== undefined);
  }

  private report(workload: LeaderlessBucketName, what: string): void {
    const { record, onViolation } = this.deps;
    this.violations++;
    if (this.found.length < maxKeptViolations) this.found.push({ workload, what });
    record({ violation: what, workload });
    onViolation(workload, what);
  }

  /** Records the start of a fault. Returns a function to call once the fault is observed. */
  onFaultStart(): () => void {
    const onset = { fromMs: this.nowMs(), toMs: Number.POSITIVE_INFINITY };
    this.onsets.push(onset);
    return () => {
      onset.toMs = this.nowMs();
    };
  }

  /** Records that the host has lost its nats-server. Returns a function to call once the server is back. */
  onHostDisconnected(host: string): () => void {
    const endDisconnect = this.availability.recordDisconnect(host, this.nowMs());
    return () => endDisconnect(this.nowMs());
  }

  private nowMs(): number {
    return Math.round((this.deps.clock.nowMs() - this.startedMs) * 1000) / 1000;
  }

  private keysOf(bucket: LeaderlessBucketName): readonly LeaderlessKeyState[] {
    const generation = Math.floor(this.nowMs() / generationMs);
    const cached = this.currentKeys.get(bucket);
    if (cached?.generation === generation) return cached.keys;
    const keys = Array.from({ length: keysPerGeneration }, (_, index): LeaderlessKeyState => {
      const name = this.deps.shards.keyOnShard(
        `${bucket}/${generation}/${index}`,
        generation * keysPerGeneration + index,
      );
      return { bucket, name, writes: new Set(), unexplainedValues: new Set(), observation: undefined };
    });
    for (const key of keys) this.keys.push(key);
    this.currentKeys.set(bucket, { generation, keys });
    return keys;
  }

  private async runAction(host: string, bucket: LeaderlessBucketName, random: Random): Promise<void> {
    const key = pick(random, this.keysOf(bucket));
    const action = drawAction(random, bucket, key.observation, `v${++this.valueCount}`);
    const { description, effect } = action;
    const invokedMs = this.nowMs();
    const trackedWrite =
      effect === undefined
        ? undefined
        : {
            ...effect,
            client: host,
            description,
            invoked: invokedMs,
            completed: Infinity,
            endedMs: Infinity,
            isQuorumMet: false,
          };
    // The write is recorded before it is sent, because another client may read it before it is acknowledged.
    if (trackedWrite !== undefined) key.writes.add(trackedWrite);
    const { observation, ...outcome } = await this.outcomeOf(action, host, key);
    const { kind } = outcome;
    const endedMs = this.nowMs();
    if (trackedWrite !== undefined) {
      trackedWrite.endedMs = endedMs;
      trackedWrite.isQuorumMet = observation?.isQuorumMet === true;
      if (kind === 'ok') trackedWrite.completed = endedMs;
      else if (kind !== 'unknown') key.writes.delete(trackedWrite);
    }
    const isAnswered = kind === 'ok' || kind === 'refused';
    const counts = this.counts.get(bucket) as Counts;
    counts[kind === 'refused' ? 'ok' : kind]++;
    const isSentOnce = effect !== undefined && effect.by !== 0;
    this.availability.record({ host, invokedMs, elapsedMs: endedMs - invokedMs, isAnswered, isSentOnce });
    const historyLine = {
      workload: bucket,
      client: host,
      key: key.name,
      call: description,
      invokedMs,
      endedMs,
      ...outcome,
    };
    this.deps.record({ ...historyLine, seen: observation?.values });
  }

  private async outcomeOf(action: LeaderlessAction, host: string, key: LeaderlessKeyState): Promise<ActionOutcome> {
    const { bucket, name } = key;
    try {
      const observation = await action.run(this.clients.get(host) as KeyClient, bucket, name, responseDeadlineMs);
      if (action.effect === undefined && bucket !== 'likes') this.checkRead(key, host, observation);
      key.observation = observation;
      return { kind: 'ok', observation };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      const { code, happened } = error;
      const why = `${code}: ${messageOf(error)}`;
      return { kind: code === 'CONFLICT' ? 'refused' : happened === 'no' ? 'failed' : 'unknown', why };
    }
  }

  private checkRead(
    { bucket, name, writes, unexplainedValues }: LeaderlessKeyState,
    host: string,
    { values }: KeyObservation,
  ): void {
    const writtenValues = new Set([...writes].map(({ value }) => value));
    for (const value of values) {
      if (writtenValues.has(value) || unexplainedValues.has(value)) continue;
      unexplainedValues.add(value);
      this.report(bucket, `a read of ${name} by ${host} shows ${value}, which nobody wrote, or whose write failed`);
    }
  }

  /** Stops the workload. Call it after the faults are healed. */
  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.inFlight);
  }

  /** Waits until all replicas are equal, checks every key and closes the clients. */
  async finish(): Promise<LeaderlessRunResult> {
    const { clock, names, hosts, connect, shards, limits } = this.deps;
    const startedMs = clock.nowMs();
    const clients = new Map<string, DirectClient>();
    for (const node of hosts) clients.set(node, await connect(node, node));
    const convergence = new ConvergenceCheck(clock, clients, (key) => shards.shardOf(key), limits.copiesMs);
    const workloads: LeaderlessReport[] = [];
    for (const name of names) workloads.push(await this.checkBucket(name, convergence));
    const equalAfterMs = Math.round(clock.nowMs() - startedMs);
    await convergence.close();
    await Promise.all([...this.clients.values()].map((client) => client.close().catch(() => {})));
    const answered = this.availability.shareOf('repeatable');
    return {
      workloads,
      answered,
      incrementsAnswered: this.availability.shareOf('sentOnce'),
      isAnsweredEnough: meetsTarget(answered),
      equalAfterMs,
      violations: this.violations,
      found: this.found,
    };
  }

  private async checkBucket(workload: LeaderlessBucketName, convergence: ConvergenceCheck): Promise<LeaderlessReport> {
    const keys = this.keys.filter(({ bucket, writes }) => bucket === workload && writes.size > 0);
    const results = await convergence.waitUntilEqual(
      workload,
      keys.map(({ name }) => name),
    );
    const returned = keys.filter((key, index) => this.checkKey(key, results[index] as ConvergenceResult)).length;
    return { workload, ...(this.counts.get(workload) as Counts), keysJudged: keys.length, returned };
  }

  /** Checks one key. Returns true if a replaced value legitimately reappeared. */
  private checkKey({ bucket, name, writes }: LeaderlessKeyState, held: ConvergenceResult): boolean {
    this.deps.record({ workload: bucket, key: name, held });
    if ('differing' in held) {
      this.report(bucket, `copies of ${name} differ: ${formatDifference(held.differing)}`);
      return false;
    }
    const certainWrites = [...writes].map((write) => this.certainPartOf(write));
    const [violation] = findViolations(bucket, certainWrites, held.values);
    if (violation !== undefined) {
      const valuesText = `${name} holds ${held.values.join(', ') || 'nothing'}`;
      this.report(
        bucket,
        `${valuesText}; ${violation.kind} ${violation.value}: ${violation.writes.map(describeWrite).join('; ')}`,
      );
      return false;
    }
    const sentOnce = certainWrites.map((write): LeaderlessWrite => ({ ...write, mayRepeat: false }));
    return findViolations(bucket, sentOnce, held.values).length > 0;
  }

  /**
   * Reduces a write to what is certain about it. A coordinator may lack a write that the context names and fail to
   * fetch it, and then does not replace it. That is ruled out if a quorum of replicas has the earlier write and a
   * quorum took part in this one.
   */
  private certainPartOf(write: TrackedWrite): LeaderlessWrite {
    const mayRepeat = !write.isQuorumMet || this.mayHaveRepeated(write);
    if (write.isQuorumMet || write.mayReplace === 'everything') return { ...write, mayRepeat };
    return { ...write, mayRepeat, seenValues: [], mayReplace: [...write.seenValues, ...write.mayReplace] };
  }

  private mayHaveRepeated({ invoked, endedMs }: TrackedWrite): boolean {
    if (endedMs - invoked >= minRetryDelayMs) return true;
    return this.onsets.some(({ fromMs, toMs }) => fromMs <= endedMs && toMs >= invoked);
  }
}

const describeWrite = ({ description, client, invoked, completed }: LeaderlessWrite): string =>
  `${description} by ${client} from ${Math.round(invoked)} to ${Math.round(completed)} ms`;
