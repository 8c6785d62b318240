/**
 * The interface between the run and a lock contender. The contender is a separate program so that it can be paused as a
 * whole.
 */
import type { Locking, Outcome } from '../operation.js';

/**
 * The lock bucket's TTL with `--bucket-limits`. It is shorter than many holds and waits, and must not end any of them.
 */
export const lockBucketTtlMs = 500;

/** An access to the guarded resource, with the holder's fencing token. */
export type Use = Extract<Locking, { op: 'guard' }>;

/** The guarded file's current number. The access is rejected if the file has seen a higher fencing token. */
export type UseAnswer = { readonly isAccepted: boolean; readonly number: number };

/** A lock request or a hold, as a contender reports it. Timestamps are on the run's clock. */
export type LockEvent = {
  readonly key: string;
  readonly call: Exclude<Locking, { op: 'guard' }>;
  readonly startMs: number;
  readonly endMs: number;
  readonly outcome: Outcome;
};

export type ContenderWork = {
  readonly locks: readonly string[];
  readonly seed: number;
  /** Rounds per second, when nothing blocks the contender. */
  readonly perSecond: number;
};

export type ContenderPorts = {
  /** The run's clock. */
  readonly nowMs: () => number;
  readonly tell: (deed: LockEvent) => void;
  readonly use: (lock: string, use: Use) => UseAnswer;
  /** Called if the contender fails unexpectedly. */
  readonly onFailure: (what: string) => void;
};

export type Contending = {
  /** Resolves once the contender neither holds nor waits for a lock. */
  stop(): Promise<void>;
  /** Acquires each lock one last time. Each acquisition must succeed within `waitMs`. */
  takeLast(waitMs: number): Promise<void>;
  close(): Promise<void>;
};
