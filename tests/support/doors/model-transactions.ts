/** The model of transactions: comparisons and branches, and functions. */
import { applyWrite, checkCondition, conditionCount, isTooLong, numberIn } from './model-keys.js';
import { checkUnique } from './model-queries.js';
import {
  compare,
  currentVersionOf,
  isLeaderless,
  type ModelBucket,
  type ModelState,
  maybe,
  refuseIf,
  skipIf,
} from './state.js';
import type { CallOutcome, ModelCall } from './vocabulary.js';

const bucketOf = (state: ModelState, { bucket, options }: ModelCall): ModelBucket =>
  state.bucket(options.inBucket ?? bucket);
const nameOf = ({ bucket, key, options }: ModelCall): string => `${options.inBucket ?? bucket} ${key}`;
const verbOf = ({ op }: ModelCall): string => op.slice(op.indexOf('.') + 1);
export const isWrite = (part: ModelCall): boolean => !['get', 'when', 'where'].includes(verbOf(part));

const signsByOperator: Readonly<Record<string, readonly number[]>> = {
  '=': [0],
  '!=': [-1, 1],
  '<': [-1],
  '<=': [-1, 0],
  '>': [1],
  '>=': [0, 1],
};

function comparisonHolds(state: ModelState, part: ModelCall): boolean {
  const { is = '=', hasRevision, hasValue, hasNumber } = part.options;
  const found = currentVersionOf(bucketOf(state, part), part.key);
  const satisfies = <T>(one: T, other: T): boolean => signsByOperator[is]?.includes(compare(one, other)) === true;
  if (hasRevision !== undefined) return satisfies(found?.revision ?? 0, hasRevision);
  if (found === undefined) return false;
  if (hasValue !== undefined) return satisfies(found.value, hasValue);
  return !Number.isNaN(numberIn(found.value)) && satisfies(numberIn(found.value), hasNumber);
}

/** Refusals that come before the log, and so are not remembered under a request id. */
export function checkTransaction(state: ModelState, { op, parts = [] }: ModelCall): void {
  for (const part of parts) {
    const { hasRevision, hasValue, hasNumber } = part.options;
    const operands = [hasRevision, hasValue, hasNumber].filter((operand) => operand !== undefined);
    skipIf(op === 'transact' && isLeaderless(bucketOf(state, part)));
    refuseIf(isLeaderless(bucketOf(state, part)) || conditionCount(part.options) > 1);
    refuseIf(part.op === 'txn.when' && operands.length !== 1);
    skipIf(isTooLong(bucketOf(state, part), part.value));
  }
  // A function's `get` of a counter that cannot be incremented throws before anything is sent or remembered.
  for (const part of parts.filter(({ op }) => op === 'transact.incr')) {
    const sum = numberIn(currentVersionOf(bucketOf(state, part), part.key)?.value ?? '0') + (part.options.by ?? 1);
    const isRead = parts.some((other) => other.op === 'transact.get' && nameOf(other) === nameOf(part));
    skipIf(isRead && !Number.isSafeInteger(sum));
  }
  const writtenKeys = parts.filter(isWrite).map((part) => `${part.isElse === true} ${nameOf(part)}`);
  skipIf(op === 'transact' && new Set(writtenKeys).size < writtenKeys.length);
  refuseIf(new Set(writtenKeys).size < writtenKeys.length);
}

export function runTransaction(state: ModelState, stateBefore: ModelState, { parts = [] }: ModelCall): CallOutcome {
  const succeeded = parts.filter(({ op }) => op === 'txn.when').every((part) => comparisonHolds(stateBefore, part));
  const branch = parts.filter(({ op, isElse = false }) => op !== 'txn.when' && isElse !== succeeded);
  for (const part of branch) checkCondition(bucketOf(stateBefore, part), part);
  const results = branch.map((part) => {
    const { key } = part;
    if (isWrite(part)) {
      const { revision, ...resultFields } = applyWrite(state, bucketOf(state, part), verbOf(part), part);
      return { key, ...resultFields, revision: maybe(revision) };
    }
    const bucket = bucketOf(stateBefore, part);
    const { value, revision } = currentVersionOf(bucket, key) ?? {};
    return value === undefined
      ? { key, found: false }
      : { key, value, revision, ttlMs: bucket.entries.get(key)?.ttlMs };
  });
  for (const part of branch) checkUnique(bucketOf(state, part));
  return { succeeded, results };
}

/** A function sees its own writes. It returns the values that it has read. */
export function runFunction(state: ModelState, { parts = [] }: ModelCall): CallOutcome {
  const read: (string | null)[] = [];
  for (const part of parts) checkCondition(bucketOf(state, part), part);
  for (const [index, part] of parts.entries()) {
    const bucket = bucketOf(state, part);
    const wasRead = parts.slice(0, index).some((other) => !isWrite(other) && nameOf(other) === nameOf(part));
    const options = wasRead ? { ...part.options, keepLifetime: true } : part.options;
    if (isWrite(part)) applyWrite(state, bucket, verbOf(part), { ...part, options });
    else read.push(currentVersionOf(bucket, part.key)?.value ?? null);
  }
  for (const part of parts) checkUnique(bucketOf(state, part));
  return { read };
}
