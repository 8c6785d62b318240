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
import { emptyBytes } from '../../../base/index.js';
import {
  ComparedPart,
  type Comparison,
  ComparisonOperator,
  codeNumber,
  type KeyName,
  type OperationOutcome,
  type OperationResult,
} from '../../../protocol/wire/index.js';
import type { WriteCondition } from '../../core/index.js';
import type { RefusableTransaction } from './recorded-refusals.js';

/** A condition that did not hold, with the revision that its key had. */
export type FailedCondition = WriteCondition & { readonly foundRevision: number };

const conflictCode = codeNumber('CONFLICT');

/** Reads the keys and returns the conditions that do not hold now. */
export async function failedConditions(
  conditions: readonly WriteCondition[],
  read: (name: KeyName) => Promise<OperationResult>,
): Promise<readonly FailedCondition[]> {
  const checked = conditions.map(async (condition) => {
    const { found, revision, value } = await read(condition);
    const foundRevision = found ? revision : 0;
    const holds =
      condition.part === ComparedPart.Value
        ? found && value.equals(condition.value)
        : foundRevision === condition.revision;
    return holds ? [] : [{ ...condition, foundRevision }];
  });
  return (await Promise.all(checked)).flat();
}

/**
 * The comparison that holds while the condition fails. It does not test for the revision that was found, so that
 * frequent writes of the key do not invalidate it. For a missing key it tests for revision 0, because value comparisons
 * on a missing key are always false.
 */
const negationOf = (failed: FailedCondition): Comparison =>
  failed.foundRevision === 0
    ? { ...failed, part: ComparedPart.Revision, revision: 0, value: emptyBytes }
    : { ...failed, operator: ComparisonOperator.NotEqual };

const conflictOf = ({ place, foundRevision }: FailedCondition): OperationOutcome => ({
  place,
  code: conflictCode,
  found: foundRevision > 0,
  value: emptyBytes,
  revision: foundRevision,
  expiresAtMs: 0,
});

/** The transaction for the assumption that the conditions in `failed` do not hold, and that all others do. */
export function assuming(
  transaction: RefusableTransaction,
  conditions: readonly WriteCondition[],
  failed: readonly FailedCondition[],
): RefusableTransaction {
  const inThen = failed.find(({ branch }) => branch === 'then');
  const inElse = failed.find(({ branch }) => branch === 'else');
  const needed = [
    ...(inThen === undefined ? conditions.filter(({ branch }) => branch === 'then') : [negationOf(inThen)]),
    ...(inElse === undefined ? conditions.filter(({ branch }) => branch === 'else') : [negationOf(inElse)]),
  ];
  return {
    ...transaction,
    comparisons: [...transaction.comparisons, ...needed.map((comparison) => ({ ...comparison, isNeeded: true }))],
    ...(inThen !== undefined && { thenDo: [], thenRefusals: [conflictOf(inThen)] }),
    ...(inElse !== undefined && { elseDo: [], elseRefusals: [conflictOf(inElse)] }),
  };
}
