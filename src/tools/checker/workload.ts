/** The interface of a workload, and the environment and helpers that all workloads share. */
import { type Clock, pause, type Random, randomBetween } from '../../base/index.js';
import type { Caller } from './caller.js';
import type { HistoryViolation, RecordedOperation, WorkloadName } from './operation.js';
import type { ShardKeys } from './shard-keys.js';

export type WorkloadContext = {
  readonly clock: Clock;
  readonly callers: readonly Caller[];
  readonly shards: ShardKeys;
  /** A name that makes this run's keys and request ids unique. */
  readonly runName: string;
  /** The timeout of one operation. */
  readonly timeoutMs: number;
  readonly limits: {
    /** After the load has stopped: how long unanswered calls and read-backs are repeated. */
    readonly readBackMs: number;
    /** The timeout of one attempt of a request that is retried until a condition holds. */
    readonly attemptMs: number;
  };
  readonly newRandom: () => Random;
  /** Resolves when the history file can take more lines. */
  readonly waitUntilWritable: () => Promise<void>;
  readonly report: (violation: HistoryViolation) => void;
};

export type WorkloadReport = {
  readonly workload: WorkloadName;
  readonly ok: number;
  readonly failed: number;
  readonly unknown: number;
  /** The number of keys whose whole history was checked. */
  readonly keysJudged: number;
  readonly operationsJudged: number;
  /** Keys read again at the end of the run, long after their last write. */
  readonly keysReadAgain: number;
  /** Keys whose history the search could not decide. */
  readonly undecided: number;
  /** Requests that got no response in time even with all faults healed. */
  readonly unanswered: readonly string[];
};

export interface CheckedWorkload {
  readonly name: WorkloadName;
  start(): void;
  /** Stops the workload. Resolves once nothing is in flight. */
  stop(): Promise<void>;
  /** Reads everything back through these clients and runs the remaining checks. All faults must be healed. */
  finish(verifiers: readonly Caller[]): Promise<WorkloadReport>;
}

/** Paces a loop at `perSecond` iterations on average. A late iteration does not make the next one come sooner. */
export class RoundPacer {
  private dueMs: number;

  constructor(
    private readonly clock: Clock,
    private readonly random: Random,
    private readonly perSecond: number,
  ) {
    this.dueMs = clock.nowMs() + this.nextIntervalMs();
  }

  private nextIntervalMs(): number {
    return (randomBetween(this.random, 500, 1500) / 1000) * (1000 / this.perSecond);
  }

  async waitForTurn(): Promise<void> {
    const nowMs = this.clock.nowMs();
    await pause(this.clock, Math.max(0, this.dueMs - nowMs));
    this.dueMs = Math.max(nowMs, this.dueMs) + this.nextIntervalMs();
  }
}

export const pick = <T>(random: Random, items: readonly T[]): T => items[random.nextU32() % items.length] as T;
/** Returns true with the given probability in percent. */
export const chance = (random: Random, percent: number): boolean => randomBetween(random, 1, 100) <= percent;

/** The error codes that a retry cannot fix. */
const nonRetryableCodes = ['SESSION_EXPIRED', 'BAD_REQUEST', 'TOO_LARGE', 'DENIED', 'CLOSED', 'THROWN'];
const isRetryable = ({ outcome }: RecordedOperation): boolean =>
  (outcome.kind === 'failed' || outcome.kind === 'unknown') && !nonRetryableCodes.includes(outcome.code);

const retryPauseMs = 100;

/**
 * Retries a call through each client in turn, until it gets a definite response or a final error, or `shouldStop` returns
 * true.
 */
export async function retryUntilAnswered(
  clock: Clock,
  callers: readonly Caller[],
  attempt: (caller: Caller) => Promise<RecordedOperation>,
  shouldStop: () => boolean,
): Promise<RecordedOperation> {
  for (let index = 0; ; index++) {
    const operation = await attempt(callers[index % callers.length] as Caller);
    if (!isRetryable(operation) || shouldStop()) return operation;
    await pause(clock, retryPauseMs);
  }
}

/** All clients in their cyclic order, from `first` on. */
export function startingWith(first: Caller | undefined, callers: readonly Caller[]): readonly Caller[] {
  const start = first === undefined ? 0 : Math.max(0, callers.indexOf(first));
  return [...callers.slice(start), ...callers.slice(0, start)];
}
