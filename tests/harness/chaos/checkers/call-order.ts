/**
 * The checker of a list to which one client appends without waiting. Beyond the rules of any list:
 * 1. The tokens are in the order of their calls, including those of appends that the client gave up.
 * 2. A read by that client shows every successful append that was called before it, and none that was called after it.
 */
import {
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  isLinearizableRead,
  keyName,
  type RecordedOperation,
  valueReadBy,
} from '../../../../src/tools/checker/index.js';
import { checkList, tokensOf } from './list.js';

/** NaN for the final read-back, so that every comparison with it is false. */
const callNumberOf = ({ call }: RecordedOperation): number => ('callNumber' in call && call.callNumber) || Number.NaN;

/** Checks the operations on one key. Reports only the first violation, because every later read would repeat it. */
export function checkCallOrder(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const appends = new Map<string, RecordedOperation>();
  for (const operation of operations) if (operation.call.op === 'append') appends.set(operation.call.value, operation);
  for (const read of inCallOrder(operations.filter(isLinearizableRead))) {
    const violation = checkRead(read, appends);
    if (violation !== undefined) return [violation];
  }
  return checkList(operations);
}

function checkRead(
  read: RecordedOperation,
  appends: ReadonlyMap<string, RecordedOperation>,
): HistoryViolation | undefined {
  const { workload, key } = read;
  const violationOf = (description: string, ...relatedOperations: RecordedOperation[]): HistoryViolation => ({
    workload,
    key,
    description: `Order of calls on ${keyName(key)}: ${description}.`,
    operations: inCallOrder([...relatedOperations, read]),
    culprit: read,
  });
  const appliedAppends = tokensOf(valueReadBy(read) ?? '').flatMap((token) => appends.get(token) ?? []);
  for (const [index, append] of appliedAppends.entries()) {
    const previous = appliedAppends[index - 1];
    const callNumber = callNumberOf(append);
    if (previous !== undefined && callNumberOf(previous) > callNumber) {
      const stateText = append.outcome.kind === 'unknown' ? ', which was given up,' : '';
      return violationOf(
        `append ${callNumber}${stateText} took effect after append ${callNumberOf(previous)}`,
        append,
        previous,
      );
    }
    if (callNumber > callNumberOf(read))
      return violationOf(`read ${callNumberOf(read)} shows the later append ${callNumber}`, append);
  }
  const missedAppend = [...appends.values()].find(
    (append) => isAcknowledged(append) && callNumberOf(append) < callNumberOf(read) && !appliedAppends.includes(append),
  );
  return (
    missedAppend &&
    violationOf(`read ${callNumberOf(read)} misses the earlier append ${callNumberOf(missedAppend)}`, missedAppend)
  );
}
