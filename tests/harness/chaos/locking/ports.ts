/**
 * The interface between the run and a lock contender. The contender is a separate program so that it can be paused as a
 * whole.
 */
import type { LockCall, RecordedOutcome } from '../../../../src/tools/checker/index.js';

/**
 * The lock bucket's TTL with `--bucket-limits`. It is shorter than many holds and waits, and must not end any of them.
 */
export const lockBucketTtlMs = 500;

/** An access to the guarded resource, with the holder's fencing token. */
export type ResourceAccess = Extract<LockCall, { op: 'guard' }>;

/** The guarded file's current number. The access is rejected if the file has seen a higher fencing token. */
export type AccessResult = { readonly isAccepted: boolean; readonly number: number };

/** A lock request or a hold, as a contender reports it. Timestamps are on the run's clock. */
export type LockEvent = {
  readonly key: string;
  readonly call: Exclude<LockCall, { op: 'guard' }>;
  readonly startMs: number;
  readonly endMs: number;
  readonly outcome: RecordedOutcome;
};

export type ContenderConfig = {
  readonly locks: readonly string[];
  readonly seed: number;
  /** Rounds per second, when nothing blocks the contender. */
  readonly roundsPerSecond: number;
};

export type ContenderPorts = {
  /** The run's clock. */
  readonly nowMs: () => number;
  readonly report: (lockEvent: LockEvent) => void;
  readonly accessResource: (lock: string, access: ResourceAccess) => AccessResult;
  /** Called if the contender fails unexpectedly. */
  readonly onFailure: (description: string) => void;
};

export type ContenderHandle = {
  /** Resolves once the contender neither holds nor waits for a lock. */
  stop(): Promise<void>;
  /** Acquires each lock one last time. Each acquisition must succeed within `waitMs`. */
  acquireFinal(waitMs: number): Promise<void>;
  close(): Promise<void>;
};
