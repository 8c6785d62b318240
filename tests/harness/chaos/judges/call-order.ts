/**
 * The checker of a list to which one client appends without waiting. Beyond the rules of any list:
 * 1. The tokens are in the order of their calls, including those of appends that the client gave up.
 * 2. A read by that client shows every successful append that was called before it, and none that was called after it.
 */
import { inOrder, isAcknowledged, isFreshRead, type Operation, seenOf, type Violation } from '../operation.js';
import { keyName } from '../operation-text.js';
import { judgeList, tokensOf } from './list.js';

/** NaN for the final read-back, so that every comparison with it is false. */
const callNumberOf = ({ call }: Operation): number => ('callNumber' in call && call.callNumber) || Number.NaN;

/** Checks the operations on one key. Reports only the first violation, because every later read would repeat it. */
export function judgeCallOrder(operations: readonly Operation[]): Violation[] {
  const appends = new Map<string, Operation>();
  for (const operation of operations) if (operation.call.op === 'append') appends.set(operation.call.value, operation);
  for (const read of inOrder(operations.filter(isFreshRead))) {
    const violation = judgeRead(read, appends);
    if (violation !== undefined) return [violation];
  }
  return judgeList(operations);
}

function judgeRead(read: Operation, appends: ReadonlyMap<string, Operation>): Violation | undefined {
  const { workload, key } = read;
  const violation = (what: string, ...others: Operation[]): Violation => ({
    workload,
    key,
    what: `Order of calls on ${keyName(key)}: ${what}.`,
    operations: inOrder([...others, read]),
    culprit: read,
  });
  const applied = tokensOf(seenOf(read) ?? '').flatMap((token) => appends.get(token) ?? []);
  for (const [at, append] of applied.entries()) {
    const previous = applied[at - 1];
    const number = callNumberOf(append);
    if (previous !== undefined && callNumberOf(previous) > number) {
      const state = append.outcome.kind === 'unknown' ? ', which was given up,' : '';
      return violation(`append ${number}${state} took effect after append ${callNumberOf(previous)}`, append, previous);
    }
    if (number > callNumberOf(read))
      return violation(`read ${callNumberOf(read)} shows the later append ${number}`, append);
  }
  const missed = [...appends.values()].find(
    (append) => isAcknowledged(append) && callNumberOf(append) < callNumberOf(read) && !applied.includes(append),
  );
  return missed && violation(`read ${callNumberOf(read)} misses the earlier append ${callNumberOf(missed)}`, missed);
}
