/** Checks individual responses, and that a key stays unchanged after its last write. */
import type { Consistency } from '../../../protocol/calls/index.js';
import { type HistoryViolation, inCallOrder, type RecordedOperation, revisionOf, valueReadBy } from '../operation.js';
import { abbreviate, describeCall, keyName } from '../operation-text.js';

const levelStrength: Readonly<Record<Consistency, number>> = { linearizable: 3, lease: 2, quorum: 1, one: 0 };

/**
 * Without `available`, a read is never served at a weaker level than requested. A read at a strong level is never
 * flagged as stale.
 */
export function checkResponse(operation: RecordedOperation): HistoryViolation[] {
  const { call, outcome, workload, key } = operation;
  if (call.op !== 'get' || outcome.kind !== 'ok') return [];
  const violationsOf = (what: string): HistoryViolation[] => [
    { workload, key, description: `The ${describeCall(call)} of ${keyName(key)} ${what}.`, operations: [operation] },
  ];
  const { level, maybeStale } = outcome;
  if (level === undefined || maybeStale === undefined) return violationsOf('does not say how it was served');
  if (call.available !== true && levelStrength[level] < levelStrength[call.level])
    return violationsOf(`was served at ${level}`);
  if (levelStrength[level] >= levelStrength.lease && maybeStale)
    return violationsOf(`was served at ${level} and calls itself stale`);
  const { maxStalenessMs } = call;
  const isTooOld = maxStalenessMs !== undefined && maybeStale && (outcome.stalenessMs ?? Infinity) > maxStalenessMs;
  return isTooOld ? violationsOf(`may be ${outcome.stalenessMs ?? 'any number of'} ms old, not ${maxStalenessMs}`) : [];
}

/** Checks that `laterRead` matches `sealedRead`, a read made after all writes of the key had completed. */
export function checkSealed(sealedRead: RecordedOperation, laterRead: RecordedOperation): HistoryViolation[] {
  if (valueReadBy(sealedRead) === valueReadBy(laterRead) && revisionOf(sealedRead) === revisionOf(laterRead)) return [];
  const { workload, key } = laterRead;
  const describeRead = (read: RecordedOperation): string =>
    `${abbreviate(valueReadBy(read) ?? 'nothing')} (revision ${revisionOf(read)})`;
  const description = `${keyName(key)} held ${describeRead(sealedRead)} when its last write was answered, and holds ${describeRead(laterRead)} now.`;
  return [{ workload, key, description, operations: inCallOrder([sealedRead, laterRead]), culprit: laterRead }];
}
