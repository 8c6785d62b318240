/**
 * Checks two keys that are always written together and were read atomically: both must be from the same transaction.
 *
 * The exception is a transaction that a forced recovery has applied in part, because one of its shards lost the end of
 * its log (docs/internals/recovery.md). Its keys differ until they are written again, also in backups taken meanwhile.
 */

import type { ForcedRecovery } from '../oracle/oracle.js';
import { fieldOf } from '../run.js';

/** `issuedMs` has the time at which each value was sent. A missing value may have expired or been evicted. */
export function validatePair(
  [left, right]: readonly (string | undefined)[],
  recoveries: readonly ForcedRecovery[],
  issuedMs: ReadonlyMap<string, number>,
): string | undefined {
  const pairOf = (value: string): unknown => fieldOf(value, 'pair');
  if (left === undefined || right === undefined || pairOf(left) === pairOf(right)) return undefined;
  const hasLostOtherHalf = (value: string): boolean =>
    recoveries.some(
      ({ atMs, keptTimeline }) =>
        (issuedMs.get(value) ?? Number.POSITIVE_INFINITY) <= atMs &&
        ![...issuedMs.keys()].some(
          (otherValue) =>
            otherValue !== value && keptTimeline.values.has(otherValue) && pairOf(otherValue) === pairOf(value),
        ),
    );
  if (hasLostOtherHalf(left) || hasLostOtherHalf(right)) return undefined;
  return `a pair has halves of transactions ${pairOf(left)} and ${pairOf(right)}`;
}
