/**
 * Conditions on the writes of a transaction. Shards do not know about them. The coordinator assumes an outcome for each
 * condition and sends these assumptions as required (`isNeeded`) comparisons (docs/internals/protocol.md,
 * "Transactions").
 *
 * Invariants:
 * 1. While an assumption is wrong, a shard runs neither branch and records nothing under the request id.
 * 2. A branch with a failed condition has no operations, only a CONFLICT outcome. The primary shard chooses the branch,
 *    so a condition in the other branch has no effect, and a repeated request id gets the same CONFLICT.
 */
import { emptyBytes } from '../../base/index.js';
import type { WriteCondition } from '../../protocol/calls/index.js';
import {
  ComparedPart,
  ComparisonOperator,
  codeNumber,
  type KeyName,
  type OperationOutcome,
  type OperationResult,
  type StepComparison,
} from '../../protocol/wire/index.js';
import type { RefusableTransaction } from './recorded-refusals.js';

/** A condition that did not hold, with the revision that its key had. */
export type FailedCondition = WriteCondition & { readonly foundRevision: number };

const conflictCode = codeNumber('CONFLICT');

/** Reads the keys and returns the conditions that do not hold now. */
export async function failedConditions(
  conditions: readonly WriteCondition[],
  read: (keyName: KeyName) => Promise<OperationResult>,
): Promise<readonly FailedCondition[]> {
  const results = conditions.map(async (condition) => {
    const { found, revision, value } = await read(condition);
    const foundRevision = found ? revision : 0;
    const holds =
      condition.part === ComparedPart.Value
        ? found && value.equals(condition.value)
        : foundRevision === condition.revision;
    return holds ? [] : [{ ...condition, foundRevision }];
  });
  return (await Promise.all(results)).flat();
}

export const areSameConditions = (left: readonly FailedCondition[], right: readonly FailedCondition[]): boolean =>
  left.length === right.length && left.every(({ place }, index) => place === right[index]?.place);

/**
 * The comparison that holds while the condition fails. It does not test for the revision that was found, so that
 * frequent writes of the key do not invalidate it. For a missing key it tests for revision 0, because value comparisons
 * on a missing key are always false.
 */
const negationOf = (failedCondition: FailedCondition): StepComparison =>
  failedCondition.foundRevision === 0
    ? { ...failedCondition, part: ComparedPart.Revision, revision: 0, value: emptyBytes }
    : { ...failedCondition, operator: ComparisonOperator.NotEqual };

const conflictOf = ({ place, foundRevision }: FailedCondition): OperationOutcome => ({
  place,
  code: conflictCode,
  found: foundRevision > 0,
  value: emptyBytes,
  revision: foundRevision,
  expiresAtMs: 0,
});

/** The transaction for the assumption that the conditions in `assumedFailures` do not hold, and that all others do. */
export function withAssumedConditions(
  transaction: RefusableTransaction,
  conditions: readonly WriteCondition[],
  assumedFailures: readonly FailedCondition[],
): RefusableTransaction {
  const failedInThen = assumedFailures.find(({ branch }) => branch === 'then');
  const failedInElse = assumedFailures.find(({ branch }) => branch === 'else');
  const requiredComparisons = [
    ...(failedInThen === undefined ? conditions.filter(({ branch }) => branch === 'then') : [negationOf(failedInThen)]),
    ...(failedInElse === undefined ? conditions.filter(({ branch }) => branch === 'else') : [negationOf(failedInElse)]),
  ];
  return {
    ...transaction,
    comparisons: [
      ...transaction.comparisons,
      ...requiredComparisons.map((comparison) => ({ ...comparison, isNeeded: true })),
    ],
    ...(failedInThen !== undefined && { thenDo: [], thenRefusals: [conflictOf(failedInThen)] }),
    ...(failedInElse !== undefined && { elseDo: [], elseRefusals: [conflictOf(failedInElse)] }),
  };
}
