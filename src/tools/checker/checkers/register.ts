/** The checker of registers: the history of each key must be linearizable. */
import { highest } from '../../../base/index.js';
import {
  checkHistory,
  type OperationInput,
  type OperationOutput,
  type OperationRecord,
} from '../../linearizability/index.js';
import {
  type HistoryViolation,
  inCallOrder,
  isLinearizableRead,
  isWrite,
  latestEffectMs,
  type RecordedOperation,
  valueReadBy,
} from '../operation.js';
import { abbreviate, describeCall, describeOutcome, keyName } from '../operation-text.js';

export type RegisterVerdict = {
  readonly violations: readonly HistoryViolation[];
  /** The search gave up, so the result is unknown. */
  readonly isUndecided: boolean;
};

/**
 * Checks the operations on one key. It ignores reads that may be stale and operations that definitely did not happen.
 */
export function checkRegister(operations: readonly RecordedOperation[], maxSteps?: number): RegisterVerdict {
  const clientNumbers = new Map<string, number>();
  const originals = new Map<OperationRecord, RecordedOperation>();
  for (const operation of operations) {
    const record = recordOf(operation, clientNumbers);
    if (record !== undefined) originals.set(record, operation);
  }
  const result = checkHistory([...originals.keys()], maxSteps === undefined ? {} : { maxSteps });
  if (result.ok === true) return { violations: [], isUndecided: false };
  if (result.ok === 'unknown') return { violations: [], isUndecided: true };
  const simpleViolation = findSimpleViolation(operations);
  if (simpleViolation !== undefined) return { violations: [simpleViolation], isUndecided: false };
  const toOriginal = (record: OperationRecord): RecordedOperation => originals.get(record) as RecordedOperation;
  const minimalOperations = inCallOrder(result.operations.map(toOriginal));
  return {
    violations: [nonLinearizableViolation(minimalOperations, result.longestPrefix.map(toOriginal))],
    isUndecided: false,
  };
}

function recordOf(operation: RecordedOperation, clientNumbers: Map<string, number>): OperationRecord | undefined {
  const input = inputOf(operation);
  const output = outputOf(operation);
  if (input === undefined || output === undefined) return undefined;
  const client = clientNumbers.get(operation.client) ?? clientNumbers.size;
  clientNumbers.set(operation.client, client);
  const { key, startMs } = operation;
  return { client, invoked: startMs, completed: latestEffectMs(operation), key, input, output };
}

function inputOf({ call }: RecordedOperation): OperationInput | undefined {
  if (call.op === 'get' || call.op === 'delete') return { op: call.op };
  if (call.op !== 'put') return undefined;
  const { value, ifAbsent, ifValue } = call;
  if (ifAbsent === true) return { op: 'cas', expected: null, value };
  return ifValue === undefined ? { op: 'put', value } : { op: 'cas', expected: ifValue, value };
}

function outputOf(operation: RecordedOperation): OperationOutput | undefined {
  const { call, outcome } = operation;
  if (outcome.kind === 'failed' || (!isWrite(operation) && !isLinearizableRead(operation))) return undefined;
  if (outcome.kind !== 'ok') return { kind: outcome.kind };
  if (call.op === 'get') return { kind: 'ok', value: outcome.value ?? null };
  return call.op === 'delete' && outcome.found !== undefined ? { kind: 'ok', found: outcome.found } : { kind: 'ok' };
}

function violationOf(
  operations: readonly RecordedOperation[],
  culprit: RecordedOperation | undefined,
  reason: string,
): HistoryViolation {
  const { workload, key } = operations[0] as RecordedOperation;
  const subjectText = operations.length === 1 ? 'this operation' : `these ${operations.length} operations`;
  const description = `No order explains ${subjectText} on ${keyName(key)}: ${reason}.`;
  return { workload, key, description, operations, ...(culprit === undefined ? {} : { culprit }) };
}

function nonLinearizableViolation(
  operations: readonly RecordedOperation[],
  explained: readonly RecordedOperation[],
): HistoryViolation {
  const explainedSet = new Set(explained);
  const unexplained = operations.filter(
    (operation) => !explainedSet.has(operation) && operation.outcome.kind !== 'unknown',
  );
  const culprit = unexplained.sort((a, b) => a.endMs - b.endMs)[0];
  return violationOf(
    operations,
    culprit,
    culprit === undefined ? 'they contradict each other' : `nothing explains ${describeOperation(culprit)}`,
  );
}

const describeOperation = ({ client, call, outcome }: RecordedOperation): string =>
  `the ${describeCall(call)} by ${client}, answered ${describeOutcome(call, outcome)}`;

/** The value after the operation, if it takes effect. */
const valueAfter = ({ call }: RecordedOperation): string | null | undefined => {
  if (call.op === 'put') return call.value;
  return call.op === 'delete' ? null : undefined;
};

/** The value that the operation definitely observed, or undefined if it could have been any. */
function observedValue(operation: RecordedOperation): string | null | undefined {
  const { call, outcome } = operation;
  if (isLinearizableRead(operation)) return valueReadBy(operation);
  if (call.op !== 'put' || outcome.kind !== 'ok') return undefined;
  return call.ifAbsent === true ? null : call.ifValue;
}

/**
 * Looks for the simplest explanations, each of which proves a violation by itself: the observed value was definitely
 * overwritten before the operation began, or no write can have stored it by then.
 */
function findSimpleViolation(operations: readonly RecordedOperation[]): HistoryViolation | undefined {
  const writes = operations.filter(isWrite);
  const possibleWrites = writes.filter(({ outcome }) => outcome.kind === 'ok' || outcome.kind === 'unknown');
  for (const operation of [...operations].sort((a, b) => a.endMs - b.endMs)) {
    const value = observedValue(operation);
    if (value === undefined) continue;
    const isSource = (write: RecordedOperation): boolean =>
      write !== operation && valueAfter(write) === value && write.startMs <= operation.endMs;
    const sources = possibleWrites.filter(isSource);
    if (value !== null && sources.length === 0) return unwrittenViolation(operation, value, writes.filter(isSource));
    const lastMs = highest(sources.map(latestEffectMs));
    const isBetween = (write: RecordedOperation): boolean =>
      write.startMs > lastMs && latestEffectMs(write) < operation.startMs;
    const overwrites = possibleWrites.filter((write) => valueAfter(write) !== value && isBetween(write));
    const firstOverwrite = overwrites.sort((a, b) => a.endMs - b.endMs)[0];
    if (firstOverwrite !== undefined) return staleViolation(operation, value, sources, firstOverwrite);
  }
  return undefined;
}

const formatValue = (value: string | null): string => (value === null ? 'absent' : abbreviate(value));

const describeObservation = (operation: RecordedOperation, value: string | null): string =>
  operation.call.op === 'get'
    ? `the ${describeCall(operation.call)} by ${operation.client} returned ${formatValue(value)}`
    : `the ${describeCall(operation.call)} by ${operation.client} was done`;

function staleViolation(
  operation: RecordedOperation,
  value: string | null,
  sources: readonly RecordedOperation[],
  overwrite: RecordedOperation,
): HistoryViolation {
  // If several writes stored the value, the report shows only the one that ended last.
  const latestSource = [...sources].sort((a, b) => b.endMs - a.endMs).slice(0, 1);
  const reason = `${describeObservation(operation, value)} after ${describeCall(overwrite.call)} by ${overwrite.client} was acknowledged`;
  return violationOf(inCallOrder([...latestSource, overwrite, operation]), operation, reason);
}

function unwrittenViolation(
  operation: RecordedOperation,
  value: string,
  failedWrites: readonly RecordedOperation[],
): HistoryViolation {
  const reason =
    operation.call.op === 'get'
      ? failedWrites.length === 0
        ? 'which nobody had written'
        : 'whose write certainly did not happen'
      : `though ${abbreviate(value)} ${failedWrites.length === 0 ? 'had not been written' : 'certainly was not written'}`;
  return violationOf(
    inCallOrder([...failedWrites, operation]),
    operation,
    `${describeObservation(operation, value)}, ${reason}`,
  );
}
