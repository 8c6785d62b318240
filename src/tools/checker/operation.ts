/**
 * An operation is one call by one client together with its outcome. It is one line of the history, which all checkers
 * use.
 *
 * 1. `startMs` and `endMs` come from one monotonic clock that starts with the run. `endMs` is when the caller stopped
 *    waiting, even if the outcome is unknown.
 * 2. Only `ok` and `refused` are definite responses from the store. A `failed` call did not and will not take effect.
 *    An `unknown` one may have taken effect, or may do so later.
 * 3. Several calls with the same request id are one write. `mergeRetries` combines them.
 */
import { highest, lowest } from '../../base/index.js';
import type { Consistency } from '../../protocol/calls/index.js';

export const workloadNames = [
  'register',
  'counter',
  'retry',
  'set',
  'bank',
  'list',
  'order',
  'session',
  'transfer',
  'lock',
  'watch',
  'probe',
  'jetstream',
] as const;
export type WorkloadName = (typeof workloadNames)[number];

/** `callNumber` counts from 1 in the order of the calls, where that order is checked. */
export type SingleKeyCall =
  | {
      readonly op: 'get';
      readonly level: Consistency;
      readonly available?: true;
      /** The result is checked as a linearizable one, even if the store says that it may be stale. */
      readonly mustBeCurrent?: true;
      readonly maxStalenessMs?: number;
      readonly callNumber?: number;
    }
  | {
      readonly op: 'put';
      readonly value: string;
      readonly ifAbsent?: true;
      readonly ifValue?: string;
      readonly ifRevision?: number;
      readonly ttlMs?: number;
      readonly requestId?: string;
    }
  | { readonly op: 'delete' }
  | { readonly op: 'incr'; readonly by: number; readonly requestId?: string }
  | { readonly op: 'append'; readonly value: string; readonly requestId?: string; readonly callNumber?: number };

/**
 * A watcher's event, recorded like a call that lasts from the request to the arrival. `begin` starts a watch of these
 * keys from scratch, and `goOn` resumes it with the earlier events kept. `last` marks the point at which the watcher's
 * copy is compared with a scan.
 */
export type RecordedWatchEvent = {
  readonly op: 'hear';
  readonly what: 'begin' | 'goOn' | 'put' | 'del' | 'expire' | 'reset' | 'caughtUp' | 'last';
  readonly value?: string;
  readonly prefix?: string;
  readonly isExact?: boolean;
  /** For `caughtUp`: the watcher has everything that was committed before `startMs`. */
  readonly isFresh?: boolean;
};

/** A multi-key call: a transaction or a snapshot read. */
export type MultiKeyCall = { readonly op: 'transact'; readonly what: string } | { readonly op: 'together' };

/**
 * The actions of a lock contender. `lock` lasts from request to response, and the response's revision is the fencing
 * token. `hold` lasts while the holder was sure of the lock, from its first to its last successful check. `guard` is an
 * access to the guarded resource, which alone decides whether to accept it.
 */
export type LockCall =
  | {
      readonly op: 'lock';
      readonly ttlMs: number;
      /** All faults are over, so the client must acquire the lock. */
      readonly isLast?: true;
    }
  | {
      readonly op: 'hold';
      readonly fencing: number;
      /**
       * `unsaid`: the holder had lost the lock, but its signal was not aborted. `cutShort`: a node ended a lease that
       * was renewed in time.
       */
      readonly end: 'released' | 'over' | 'unsaid' | 'cutShort';
    }
  | { readonly op: 'guard'; readonly fencing: number; readonly what: 'read' | 'write'; readonly number: number };

export type OkOutcome = {
  readonly kind: 'ok';
  /** The value that a get returned, or null if the key does not exist. */
  readonly value?: string | null;
  /** 0 if the key does not exist. */
  readonly revision: number;
  /** The new number after an increment, or the new length in bytes after an append. */
  readonly number?: number;
  readonly found?: boolean;
  /** The consistency level at which a get was actually served. */
  readonly level?: Consistency;
  readonly maybeStale?: boolean;
  readonly stalenessMs?: number;
};

export type RecordedOutcome =
  | OkOutcome
  /** The condition did not hold. */
  | { readonly kind: 'refused'; readonly revision: number }
  | { readonly kind: 'failed'; readonly code: string }
  | { readonly kind: 'unknown'; readonly code: string };

export type RecordedOperation = {
  readonly workload: WorkloadName;
  readonly client: string;
  readonly host: string;
  readonly shard: number;
  readonly key: string;
  readonly call: SingleKeyCall | RecordedWatchEvent | MultiKeyCall | LockCall;
  readonly startMs: number;
  readonly endMs: number;
  readonly outcome: RecordedOutcome;
  /** The client has an application's login, and so uses the NATS API. */
  readonly usesApi?: true;
};

export type HistoryViolation = {
  readonly workload: WorkloadName;
  readonly key: string;
  /** A one-sentence, human-readable description. */
  readonly description: string;
  /** The smallest part of the history that shows the violation, in call order. */
  readonly operations: readonly RecordedOperation[];
  /** The operation whose result is wrong. */
  readonly culprit?: RecordedOperation;
};

export const isAnswered = ({ outcome }: RecordedOperation): boolean =>
  outcome.kind === 'ok' || outcome.kind === 'refused';
const writeOps: readonly RecordedOperation['call']['op'][] = ['put', 'delete', 'incr', 'append', 'transact'];
export const isWrite = ({ call }: RecordedOperation): boolean => writeOps.includes(call.op);
/** Whether the operation is an acknowledged write. */
export const isAcknowledged = (operation: RecordedOperation): boolean =>
  isWrite(operation) && operation.outcome.kind === 'ok';
/** The latest time at which the operation can have taken effect. An unknown outcome has no such bound. */
export const latestEffectMs = ({ outcome, endMs }: RecordedOperation): number =>
  outcome.kind === 'unknown' ? Number.POSITIVE_INFINITY : endMs;

export const requestIdOf = ({ call }: RecordedOperation): string | undefined =>
  'requestId' in call ? call.requestId : undefined;

/** Whether the operation is a read that the store reports as linearizable, or that is checked as such. */
export const isLinearizableRead = ({ call, outcome }: RecordedOperation): boolean =>
  call.op === 'get' && outcome.kind === 'ok' && (outcome.maybeStale === false || call.mustBeCurrent === true);

/** Returns 0 if the outcome has no revision. */
export const revisionOf = ({ outcome }: RecordedOperation): number =>
  outcome.kind === 'ok' || outcome.kind === 'refused' ? outcome.revision : 0;
/** The value that a successful get returned. */
export const valueReadBy = ({ outcome }: RecordedOperation): string | null =>
  outcome.kind === 'ok' ? (outcome.value ?? null) : null;
export const numberOf = ({ outcome }: RecordedOperation): number =>
  outcome.kind === 'ok' ? (outcome.number ?? Number.NaN) : Number.NaN;

const byStart = (a: RecordedOperation, b: RecordedOperation): number => a.startMs - b.startMs || a.endMs - b.endMs;

/** Sorts operations in call order and removes duplicates. */
export const inCallOrder = (operations: Iterable<RecordedOperation>): RecordedOperation[] =>
  [...new Set(operations)].sort(byStart);

export function groupByKey(operations: readonly RecordedOperation[]): Map<string, RecordedOperation[]> {
  return Map.groupBy(operations, ({ key }) => key);
}

/**
 * Merges all calls with the same request id into one operation, which lasts from the first call to the first definite
 * response. Without such a response its outcome is unknown if any call's was, and otherwise failed. The result is in
 * call order.
 */
export function mergeRetries(operations: readonly RecordedOperation[]): RecordedOperation[] {
  const attemptsById = new Map<string, RecordedOperation[]>();
  const mergedOperations: RecordedOperation[] = [];
  for (const operation of operations) {
    const id = requestIdOf(operation);
    if (id === undefined) {
      mergedOperations.push(operation);
      continue;
    }
    const attempts = attemptsById.get(id) ?? [];
    attemptsById.set(id, attempts);
    attempts.push(operation);
  }
  for (const attempts of attemptsById.values()) mergedOperations.push(mergeAttempts(attempts));
  return mergedOperations.sort(byStart);
}

function mergeAttempts(attempts: readonly RecordedOperation[]): RecordedOperation {
  const [firstAttempt, ...laterAttempts] = attempts as [RecordedOperation, ...RecordedOperation[]];
  if (laterAttempts.length === 0) return firstAttempt;
  const startMs = lowest(attempts.map((attempt) => attempt.startMs));
  const answeredAttempts = attempts.filter(isAnswered).sort((a, b) => a.endMs - b.endMs);
  const decidingAttempt =
    answeredAttempts[0] ?? attempts.find(({ outcome }) => outcome.kind === 'unknown') ?? firstAttempt;
  const endMs = answeredAttempts[0]?.endMs ?? highest(attempts.map((attempt) => attempt.endMs));
  return { ...decidingAttempt, startMs, endMs };
}
