/**
 * The checker of writes that are deliberately resent with their request id, after they were acknowledged and after a
 * later write. Each key has one worker, which continues only after a response. The final value must therefore equal the
 * result of applying each write once, in order.
 */
import { highest } from '../../../../src/base/index.js';
import {
  abbreviate,
  checkIdempotency,
  describeOperation,
  type HistoryViolation,
  inCallOrder,
  isLinearizableRead,
  keyName,
  mergeRetries,
  type RecordedOperation,
  valueReadBy,
} from '../../../../src/tools/checker/index.js';

/** Checks the operations on one key. */
export function checkRetries(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const requests = mergeRetries(operations).filter(({ call }) => call.op !== 'get');
  const violations = checkIdempotency(operations);
  // A write with an unknown outcome may still take effect, so the final value is undetermined.
  if (requests.some(({ outcome }) => outcome.kind === 'unknown')) return violations;
  const lastWriteEndMs = highest(operations.filter(({ call }) => call.op !== 'get').map(({ endMs }) => endMs));
  let expected: string | null = null;
  for (const request of requests) {
    if (contradictsCondition(expected, request))
      return [...violations, conditionViolation(expected, request, requests)];
    expected = applyWrite(expected, request);
  }
  for (const read of operations.filter(isLinearizableRead)) {
    if (read.startMs < lastWriteEndMs || valueReadBy(read) === expected) continue;
    const { workload, key } = read;
    const [actualText, expectedText] = [valueReadBy(read), expected].map((value) =>
      value === null ? 'nothing' : abbreviate(value),
    );
    const requestsText = requests.map((request) => describeOperation(request)).join(', then ');
    const description = `${keyName(key)} holds ${actualText}, not ${expectedText}: ${requestsText}; a repeated write was not done exactly once.`;
    const writes = operations.filter(({ call, outcome }) => call.op !== 'get' && outcome.kind !== 'failed');
    violations.push({ workload, key, description, operations: inCallOrder([...writes, read]), culprit: read });
    break;
  }
  return violations;
}

/** Whether the outcome of a conditional put contradicts the value that the earlier responses imply. */
function contradictsCondition(value: string | null, { call, outcome }: RecordedOperation): boolean {
  if (call.op !== 'put' || outcome.kind === 'failed') return false;
  const isConditionMet =
    (call.ifAbsent !== true || value === null) && (call.ifValue === undefined || call.ifValue === value);
  return isConditionMet !== (outcome.kind === 'ok');
}

function conditionViolation(
  value: string | null,
  culprit: RecordedOperation,
  requests: readonly RecordedOperation[],
): HistoryViolation {
  const { workload, key } = culprit;
  const earlierRequests = requests.filter(({ endMs }) => endMs < culprit.startMs);
  const description = `${keyName(key)} held ${value ?? 'nothing'}, and ${describeOperation(culprit)}: the condition was decided wrongly.`;
  return { workload, key, description, operations: inCallOrder([...earlierRequests, culprit]), culprit };
}

function applyWrite(value: string | null, { call, outcome }: RecordedOperation): string | null {
  if (outcome.kind !== 'ok') return value;
  switch (call.op) {
    case 'put':
      return call.value;
    case 'incr':
      return String(Number(value ?? '0') + call.by);
    case 'append':
      return `${value ?? ''}${call.value}`;
    case 'delete':
      return null;
    default:
      return value;
  }
}
