/**
 * The checker of a set with one key per unique element. Acknowledged elements are present, and elements whose put
 * definitely failed are absent.
 */
import { pluralize } from '../../../base/text/index.js';
import {
  type HistoryViolation,
  inCallOrder,
  isLinearizableRead,
  isWrite,
  latestEffectMs,
  mergeRetries,
  type RecordedOperation,
  valueReadBy,
} from '../operation.js';
import { abbreviate, keyName } from '../operation-text.js';

/** Checks the operations on one key: the put of one element, and its reads. */
export function checkSet(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const adds = mergeRetries(operations).filter(isWrite);
  const violations: HistoryViolation[] = [];
  for (const read of operations.filter(isLinearizableRead)) {
    const problem = validateRead(read, adds);
    if (problem === undefined) continue;
    const { workload, key } = read;
    violations.push({ workload, key, description: problem, operations: inCallOrder([...adds, read]), culprit: read });
  }
  return violations;
}

function validateRead(read: RecordedOperation, adds: readonly RecordedOperation[]): string | undefined {
  const value = valueReadBy(read);
  const element = keyName(read.key);
  if (value === null) {
    const lostAdd = adds.find((add) => add.outcome.kind === 'ok' && latestEffectMs(add) < read.startMs);
    return lostAdd && `The element ${element}, acknowledged to ${lostAdd.client}, is not there: a write is lost.`;
  }
  const candidateAdds = adds.filter(({ call }) => call.op === 'put' && call.value === value);
  if (candidateAdds.length === 0) return `The element ${element} holds ${abbreviate(value)}, which nobody wrote.`;
  const isPossible = candidateAdds.some(({ outcome, startMs }) => outcome.kind !== 'failed' && startMs <= read.endMs);
  if (isPossible) return undefined;
  const addsText = pluralize(candidateAdds.length, 'add');
  return `The element ${element} is there though its ${addsText} certainly failed: a refused write took effect.`;
}
