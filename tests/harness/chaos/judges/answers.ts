/** Checks individual responses, and that a key stays unchanged after its last write. */
import type { Consistency } from '../../../../src/client/core/index.js';
import { inOrder, type Operation, revisionOf, seenOf, type Violation } from '../operation.js';
import { callInWords, keyName, short } from '../operation-text.js';

const strength: Readonly<Record<Consistency, number>> = { linearizable: 3, lease: 2, quorum: 1, one: 0 };

/**
 * Without `available`, a read is never served at a weaker level than requested. A read at a strong level is never
 * flagged as stale.
 */
export function judgeAnswer(operation: Operation): Violation[] {
  const { call, outcome, workload, key } = operation;
  if (call.op !== 'get' || outcome.kind !== 'ok') return [];
  const wrong = (what: string): Violation[] => [
    { workload, key, what: `The ${callInWords(call)} of ${keyName(key)} ${what}.`, operations: [operation] },
  ];
  const { level, maybeStale } = outcome;
  if (level === undefined || maybeStale === undefined) return wrong('does not say how it was served');
  if (call.available !== true && strength[level] < strength[call.level]) return wrong(`was served at ${level}`);
  if (strength[level] >= strength.lease && maybeStale) return wrong(`was served at ${level} and calls itself stale`);
  const { maxStalenessMs } = call;
  const isTooOld = maxStalenessMs !== undefined && maybeStale && (outcome.stalenessMs ?? Infinity) > maxStalenessMs;
  return isTooOld ? wrong(`may be ${outcome.stalenessMs ?? 'any number of'} ms old, not ${maxStalenessMs}`) : [];
}

/** Checks that `later` matches `sealed`, a read made after all writes of the key had completed. */
export function judgeSealed(sealed: Operation, later: Operation): Violation[] {
  if (seenOf(sealed) === seenOf(later) && revisionOf(sealed) === revisionOf(later)) return [];
  const { workload, key } = later;
  const told = (read: Operation): string => `${short(seenOf(read) ?? 'nothing')} (revision ${revisionOf(read)})`;
  const what = `${keyName(key)} held ${told(sealed)} when its last write was answered, and holds ${told(later)} now.`;
  return [{ workload, key, what, operations: inOrder([sealed, later]), culprit: later }];
}
