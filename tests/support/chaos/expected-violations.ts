/** Test bodies that give a fixed history to a checker. */
import type { HistoryViolation, RecordedOperation } from '../../../src/tools/checker/index.js';

export type Judge = (operations: readonly RecordedOperation[]) => readonly HistoryViolation[];

/** Expects exactly one violation, with this message and these operations in this order. */
export function finds(
  judge: Judge,
  operations: readonly RecordedOperation[],
  words: RegExp,
  part: readonly RecordedOperation[],
) {
  return (t: import('ava').ExecutionContext): void => {
    const violations = judge(operations);
    t.is(violations.length, 1, violations.map(({ description }) => description).join('\n'));
    t.regex(violations[0]?.description ?? '', words);
    t.deepEqual(violations[0]?.operations, part);
  };
}

export const passes = (judge: Judge, operations: readonly RecordedOperation[]) => (t: import('ava').ExecutionContext) =>
  t.deepEqual(judge(operations), []);
