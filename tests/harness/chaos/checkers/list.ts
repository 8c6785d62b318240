/**
 * The checker of lists to which clients append unique tokens. Each acknowledged token appears once, no failed token
 * appears, the order respects real time, and every state is a prefix of every later state.
 */

import { pluralize } from '../../../../src/base/text/index.js';
import {
  abbreviate,
  CompletedMaximum,
  checkIdempotency,
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  isLinearizableRead,
  keyName,
  latestEffectMs,
  mergeRetries,
  numberOf,
  type RecordedOperation,
  valueReadBy,
} from '../../../../src/tools/checker/index.js';

const terminator = ',';

/** The token for a name, with its terminator. */
export const tokenOf = (name: string): string => `${name}${terminator}`;

export const tokensOf = (value: string): string[] => value.split(terminator).slice(0, -1).map(tokenOf);

/** The token without its terminating comma. */
const nameOf = (token: string): string => abbreviate(token.replace(/,$/, ''));

type AppendsByToken = ReadonlyMap<string, RecordedOperation>;

/** Checks the operations on one key. */
export function checkList(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const appends = new Map<string, RecordedOperation>();
  for (const operation of mergeRetries(operations)) {
    if (operation.call.op === 'append') appends.set(operation.call.value, operation);
  }
  const reads = operations.filter(isLinearizableRead);
  return [
    ...checkIdempotency(operations),
    ...checkGrowth(reads),
    ...firstViolationOf(reads, (read) => checkContents(read, appends)),
  ];
}

/** Reports only the first violation, because every later read would repeat it. */
function firstViolationOf(
  reads: readonly RecordedOperation[],
  check: (read: RecordedOperation) => HistoryViolation | undefined,
): HistoryViolation[] {
  for (const read of [...reads].sort((a, b) => a.endMs - b.endMs)) {
    const violation = check(read);
    if (violation !== undefined) return [violation];
  }
  return [];
}

function violationOf(
  description: string,
  culprit: RecordedOperation,
  relatedOperations: readonly RecordedOperation[],
): HistoryViolation {
  const { workload, key } = culprit;
  const operations = inCallOrder([...relatedOperations, culprit]);
  return { workload, key, description: `List ${keyName(key)}: ${description}.`, operations, culprit };
}

const lengthOf = (read: RecordedOperation): number => (valueReadBy(read) ?? '').length;

/** Checks that the observed states are prefixes of each other and never shrink over time. */
function checkGrowth(reads: readonly RecordedOperation[]): HistoryViolation[] {
  const byLength = [...reads].sort((a, b) => lengthOf(a) - lengthOf(b) || a.endMs - b.endMs);
  for (const [index, longer] of byLength.entries()) {
    const shorter = byLength[index - 1];
    if (shorter === undefined || (valueReadBy(longer) ?? '').startsWith(valueReadBy(shorter) ?? '')) continue;
    const formatList = (read: RecordedOperation): string => abbreviate((valueReadBy(read) ?? '').replace(/,$/, ''), 40);
    const description = `the read by ${longer.client} shows ${formatList(longer)}, which does not begin with ${formatList(shorter)}`;
    return [
      violationOf(`${description}, read by ${shorter.client}: it was re-ordered or lost a part`, longer, [shorter]),
    ];
  }
  const completed = new CompletedMaximum(reads.map((operation) => ({ operation, rank: lengthOf(operation) })));
  for (const read of inCallOrder(reads)) {
    const lowerBound = completed.maxBefore(read.startMs);
    if (lowerBound === undefined || lowerBound.rank <= lengthOf(read)) continue;
    const { client } = lowerBound.operation;
    const [previousText, currentText] = [lowerBound.operation, read].map((operation) =>
      pluralize(tokensOf(valueReadBy(operation) ?? '').length, 'token'),
    );
    return [
      violationOf(`the read by ${read.client} shows ${currentText} after ${client} had read ${previousText}`, read, [
        lowerBound.operation,
      ]),
    ];
  }
  return [];
}

/** Checks the list that one read returned. */
function checkContents(read: RecordedOperation, appends: AppendsByToken): HistoryViolation | undefined {
  const positions = new Map<string, number>();
  let endOffset = 0;
  for (const [index, token] of tokensOf(valueReadBy(read) ?? '').entries()) {
    const append = appends.get(token);
    endOffset += Buffer.byteLength(token);
    const problem = validateToken(token, append, positions.has(token), endOffset, read);
    if (problem !== undefined) return violationOf(problem, read, append === undefined ? [] : [append]);
    positions.set(token, index);
  }
  for (const [token, append] of appends) {
    if (!isAcknowledged(append) || latestEffectMs(append) >= read.startMs || positions.has(token)) continue;
    return violationOf(
      `${nameOf(token)} was acknowledged to ${append.client} and is not there: a write is lost`,
      read,
      [append],
    );
  }
  return checkRealTimeOrder(read, positions, appends);
}

function validateToken(
  token: string,
  append: RecordedOperation | undefined,
  isDuplicate: boolean,
  endOffset: number,
  read: RecordedOperation,
): string | undefined {
  if (append === undefined) return `${nameOf(token)} is there, which nobody appended`;
  if (isDuplicate)
    return `${nameOf(token)}, appended once by ${append.client}, is there twice: a write was applied twice`;
  if (append.outcome.kind === 'failed') return `${nameOf(token)} is there though its append certainly failed`;
  if (append.startMs > read.endMs) return `${nameOf(token)} is there before its append was called`;
  if (append.outcome.kind !== 'ok' || numberOf(append) === endOffset) return undefined;
  return `${nameOf(token)} ends at byte ${endOffset}, but its append was answered that the list had ${numberOf(append)} then`;
}

/**
 * Checks real-time order, scanning backwards: a token must precede every token whose append was called after its own
 * was acknowledged.
 */
function checkRealTimeOrder(
  read: RecordedOperation,
  positions: ReadonlyMap<string, number>,
  appends: AppendsByToken,
): HistoryViolation | undefined {
  let earliest: RecordedOperation | undefined;
  for (const token of [...positions.keys()].reverse()) {
    const append = appends.get(token) as RecordedOperation;
    if (earliest !== undefined && earliest.endMs < append.startMs) {
      const [first, second] = [earliest, append].map(({ call }) => nameOf('value' in call ? call.value : ''));
      const description = `${first} stands behind ${second}, though it was acknowledged before that was appended`;
      return violationOf(description, read, [earliest, append]);
    }
    if (isAcknowledged(append) && (earliest === undefined || append.endMs < earliest.endMs)) earliest = append;
  }
  return undefined;
}
