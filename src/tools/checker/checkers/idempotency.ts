/** Checks idempotency: every call with the same request id gets the first response, whichever client sends it. */
import { type HistoryViolation, inCallOrder, isAnswered, type RecordedOperation, requestIdOf } from '../operation.js';
import { describeCall, describeOutcome, keyName } from '../operation-text.js';

/** Checks the operations on one key. */
export function checkIdempotency(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const firstByRequestId = new Map<string, RecordedOperation>();
  const violations: HistoryViolation[] = [];
  for (const operation of operations.filter(isAnswered).sort((a, b) => a.endMs - b.endMs)) {
    const id = requestIdOf(operation);
    if (id === undefined) continue;
    const firstAttempt = firstByRequestId.get(id);
    if (firstAttempt === undefined) firstByRequestId.set(id, operation);
    else if (serializeResponse(firstAttempt) !== serializeResponse(operation))
      violations.push(mismatchViolation(firstAttempt, operation));
  }
  return violations;
}

const serializeResponse = ({ outcome }: RecordedOperation): string =>
  outcome.kind === 'ok'
    ? JSON.stringify(['ok', outcome.revision, outcome.number, outcome.found])
    : JSON.stringify([outcome.kind, 'revision' in outcome ? outcome.revision : 0]);

function mismatchViolation(firstAttempt: RecordedOperation, retry: RecordedOperation): HistoryViolation {
  const { workload, key, call } = firstAttempt;
  const told = ({ outcome }: RecordedOperation): string =>
    `${describeOutcome(call, outcome)}${'revision' in outcome ? ` (revision ${outcome.revision})` : ''}`;
  const description =
    `${describeCall(call)} on ${keyName(key)} was sent again under its request id and answered ${told(retry)}, ` +
    `not ${told(firstAttempt)} as at first: it was done twice, or forgotten.`;
  return { workload, key, description, operations: inCallOrder([firstAttempt, retry]), culprit: retry };
}
