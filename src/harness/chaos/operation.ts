/**
 * What one call of one client was and what came of it: the line of the history that everything else is judged by.
 *
 * 1. `startMs` and `endMs` are stamps of one monotonic clock, counted from the beginning of the run. `endMs` is when the
 *    caller stopped waiting, also where the outcome is unknown.
 * 2. Only `ok` and `refused` are answers of the store. `failed` did not and will not take effect; `unknown` may have, or
 *    may yet.
 * 3. Several calls under one request id are one write: `merged` puts them together.
 */
import { highest, lowest } from '../../base/index.js';
import type { Consistency } from '../../client/direct/index.js';

export const workloadNames = [
  'register',
  'counter',
  'retry',
  'set',
  'bank',
  'list',
  'session',
  'transfer',
  'lock',
  'watch',
  'probe',
] as const;
export type WorkloadName = (typeof workloadNames)[number];

export type Call =
  | { readonly op: 'get'; readonly level: Consistency; readonly available?: true; readonly maxStalenessMs?: number }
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
  | { readonly op: 'append'; readonly value: string; readonly requestId?: string };

/**
 * What a watcher is told stands in the history like a call, from when it was asked for to when it came. `begin`, `goOn`: it watches these keys
 * from now on, knowing nothing or all that it was told. `last`: what it holds now is held against a scan.
 */
export type Heard = {
  readonly op: 'hear';
  readonly what: 'begin' | 'goOn' | 'put' | 'del' | 'expire' | 'reset' | 'caughtUp' | 'last';
  readonly value?: string;
  readonly prefix?: string;
  readonly isExact?: boolean;
  /** Of `caughtUp`: it has what was committed before `startMs`. */
  readonly isFresh?: boolean;
};

/** What has to do with several keys at once: a transaction, or a read as of one moment. */
export type Joint = { readonly op: 'transact'; readonly what: string } | { readonly op: 'together' };

/**
 * What those who want a lock do. `lock` lasts from the question to the answer, whose revision is the fencing number. `hold` lasts for as long as
 * the holder was sure of it: from the first to the last time that he looked and was told that he had it. `guard` is a use of what the lock guards,
 * which alone says whether it was taken.
 */
export type Locking =
  | {
      readonly op: 'lock';
      readonly ttlMs: number;
      /** All faults are over: somebody has to get it. */
      readonly isLast?: true;
    }
  | {
      readonly op: 'hold';
      readonly fencing: number;
      /** `unsaid`: it was his no more, and its signal did not say so. `cutShort`: a node had ended what was renewed in time. */
      readonly end: 'released' | 'over' | 'unsaid' | 'cutShort';
    }
  | { readonly op: 'guard'; readonly fencing: number; readonly what: 'read' | 'write'; readonly number: number };

export type Answer = {
  readonly kind: 'ok';
  /** Of a get; null: there is no such key. */
  readonly value?: string | null;
  /** 0: there is no such key. */
  readonly revision: number;
  /** Of an increment: the number after it. Of an append: the bytes after it. */
  readonly number?: number;
  readonly found?: boolean;
  /** Of a get: what it was really served at. */
  readonly level?: Consistency;
  readonly maybeStale?: boolean;
  readonly stalenessMs?: number;
};

export type Outcome =
  | Answer
  /** The condition did not hold. */
  | { readonly kind: 'refused'; readonly revision: number }
  | { readonly kind: 'failed'; readonly code: string }
  | { readonly kind: 'unknown'; readonly code: string };

export type Operation = {
  readonly workload: WorkloadName;
  readonly client: string;
  readonly host: string;
  readonly shard: number;
  readonly key: string;
  readonly call: Call | Heard | Joint | Locking;
  readonly startMs: number;
  readonly endMs: number;
  readonly outcome: Outcome;
};

/** Of the workload `lock`; the key is the name of the lock. */
export type LockOperation = Operation & { readonly call: Locking };

/** `client` is the name of the watcher; the key is empty where it is about none. */
export type Hearing = Operation & { readonly call: Heard };

export type Violation = {
  readonly workload: WorkloadName;
  readonly key: string;
  /** One sentence, for people. */
  readonly what: string;
  /** The smallest part of the history that shows it, in the order of calls. */
  readonly operations: readonly Operation[];
  /** The one of them that should not have been answered so. */
  readonly culprit?: Operation;
};

export const isAnswered = ({ outcome }: Operation): boolean => outcome.kind === 'ok' || outcome.kind === 'refused';
const writes: readonly Operation['call']['op'][] = ['put', 'delete', 'incr', 'append', 'transact'];
export const isWrite = ({ call }: Operation): boolean => writes.includes(call.op);
export const isHearing = (operation: Operation): operation is Hearing => operation.call.op === 'hear';
export const isLocking = (operation: Operation): operation is LockOperation => operation.workload === 'lock';
/** Of what has to do with locks this alone is a question to the store. */
export const isCallOfLock = ({ call }: LockOperation): boolean => call.op === 'lock';
/** A write that is acknowledged. */
export const isAcknowledged = (operation: Operation): boolean => isWrite(operation) && operation.outcome.kind === 'ok';
/** When the effect had taken place at the latest; an unknown one may still. */
export const settledMs = ({ outcome, endMs }: Operation): number =>
  outcome.kind === 'unknown' ? Number.POSITIVE_INFINITY : endMs;

export const requestIdOf = ({ call }: Operation): string | undefined =>
  'requestId' in call ? call.requestId : undefined;

/** A read that the store itself calls linearizable. */
export const isFreshRead = ({ call, outcome }: Operation): boolean =>
  call.op === 'get' && outcome.kind === 'ok' && outcome.maybeStale === false;

/** 0 where the outcome names none. */
export const revisionOf = ({ outcome }: Operation): number =>
  outcome.kind === 'ok' || outcome.kind === 'refused' ? outcome.revision : 0;
/** Of a get that was answered. */
export const seenOf = ({ outcome }: Operation): string | null =>
  outcome.kind === 'ok' ? (outcome.value ?? null) : null;
export const numberOf = ({ outcome }: Operation): number =>
  outcome.kind === 'ok' ? (outcome.number ?? Number.NaN) : Number.NaN;

const byStart = (a: Operation, b: Operation): number => a.startMs - b.startMs || a.endMs - b.endMs;

/** In the order of their calls, each once. */
export const inOrder = (operations: Iterable<Operation>): Operation[] => [...new Set(operations)].sort(byStart);

export function byKey(operations: readonly Operation[]): Map<string, Operation[]> {
  const keys = new Map<string, Operation[]>();
  for (const operation of operations) {
    const same = keys.get(operation.key);
    if (same === undefined) keys.set(operation.key, [operation]);
    else same.push(operation);
  }
  return keys;
}

/**
 * Every call under one request id as one operation: from the first call to the first answer, in the order of calls. Without
 * an answer it is unknown when any call was, else failed.
 */
export function merged(operations: readonly Operation[]): Operation[] {
  const requests = new Map<string, Operation[]>();
  const whole: Operation[] = [];
  for (const operation of operations) {
    const id = requestIdOf(operation);
    if (id === undefined) {
      whole.push(operation);
      continue;
    }
    const attempts = requests.get(id) ?? [];
    requests.set(id, attempts);
    attempts.push(operation);
  }
  for (const attempts of requests.values()) whole.push(mergedAttempts(attempts));
  return whole.sort(byStart);
}

function mergedAttempts(attempts: readonly Operation[]): Operation {
  const [first, ...others] = attempts as [Operation, ...Operation[]];
  if (others.length === 0) return first;
  const startMs = lowest(attempts.map((each) => each.startMs));
  const answers = attempts.filter(isAnswered).sort((a, b) => a.endMs - b.endMs);
  const speaker = answers[0] ?? attempts.find(({ outcome }) => outcome.kind === 'unknown') ?? first;
  const endMs = answers[0]?.endMs ?? highest(attempts.map((each) => each.endMs));
  return { ...speaker, startMs, endMs };
}
