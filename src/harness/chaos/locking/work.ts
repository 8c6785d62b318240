/** What passes between the run and a client that wants locks, which is a program of its own: it can be held up as a whole. */
import type { Locking, Outcome } from '../operation.js';

/** With `--bucket-limits`. It is shorter than many holds and waits, and must end neither. */
export const lockBucketTtlMs = 500;

/** A use of what a lock guards, with the number of who holds it. */
export type Use = Extract<Locking, { op: 'guard' }>;

/** What the guarded file holds now, or that it has seen a greater number. */
export type UseAnswer = { readonly isAccepted: boolean; readonly number: number };

/** Stamps are those of the run. */
export type Deed = {
  readonly key: string;
  readonly call: Exclude<Locking, { op: 'guard' }>;
  readonly startMs: number;
  readonly endMs: number;
  readonly outcome: Outcome;
};

export type ContenderWork = {
  readonly locks: readonly string[];
  readonly seed: number;
  /** Rounds a second, where nobody holds it up. */
  readonly perSecond: number;
};

export type ContenderPorts = {
  /** Stamps of the run. */
  readonly nowMs: () => number;
  readonly tell: (deed: Deed) => void;
  readonly use: (lock: string, use: Use) => UseAnswer;
  /** It ended by itself. */
  readonly onFailure: (what: string) => void;
};

export type Contending = {
  /** Resolves once it holds nothing and wants nothing. */
  stop(): Promise<void>;
  /** Takes each lock once more, which has to come to something within this time. */
  takeLast(waitMs: number): Promise<void>;
  close(): Promise<void>;
};
