/**
 * The checker of writes that are deliberately resent with their request id, after they were acknowledged and after a
 * later write. Each key has one worker, which continues only after a response. The final value must therefore equal the
 * result of applying each write once, in order.
 */
import { highest } from '../../../../src/base/index.js';
import { inOrder, isFreshRead, merged, type Operation, seenOf, type Violation } from '../operation.js';
import { inWords, keyName, short } from '../operation-text.js';
import { judgeRepeats } from './repeats.js';

/** Checks the operations on one key. */
export function judgeRetries(operations: readonly Operation[]): Violation[] {
  const requests = merged(operations).filter(({ call }) => call.op !== 'get');
  const violations = judgeRepeats(operations);
  // A write with an unknown outcome may still take effect, so the final value is undetermined.
  if (requests.some(({ outcome }) => outcome.kind === 'unknown')) return violations;
  const doneMs = highest(operations.filter(({ call }) => call.op !== 'get').map(({ endMs }) => endMs));
  let expected: string | null = null;
  for (const request of requests) {
    if (isWronglyDecided(expected, request)) return [...violations, wronglyDecided(expected, request, requests)];
    expected = stepped(expected, request);
  }
  for (const read of operations.filter(isFreshRead)) {
    if (read.startMs < doneMs || seenOf(read) === expected) continue;
    const { workload, key } = read;
    const [shows, due] = [seenOf(read), expected].map((value) => (value === null ? 'nothing' : short(value)));
    const sent = requests.map((request) => inWords(request)).join(', then ');
    const what = `${keyName(key)} holds ${shows}, not ${due}: ${sent}; a repeated write was not done exactly once.`;
    const told = operations.filter(({ call, outcome }) => call.op !== 'get' && outcome.kind !== 'failed');
    violations.push({ workload, key, what, operations: inOrder([...told, read]), culprit: read });
    break;
  }
  return violations;
}

/** Whether the outcome of a conditional put contradicts the value that the earlier responses imply. */
function isWronglyDecided(value: string | null, { call, outcome }: Operation): boolean {
  if (call.op !== 'put' || outcome.kind === 'failed') return false;
  const holds = (call.ifAbsent !== true || value === null) && (call.ifValue === undefined || call.ifValue === value);
  return holds !== (outcome.kind === 'ok');
}

function wronglyDecided(value: string | null, culprit: Operation, requests: readonly Operation[]): Violation {
  const { workload, key } = culprit;
  const before = requests.filter(({ endMs }) => endMs < culprit.startMs);
  const what = `${keyName(key)} held ${value ?? 'nothing'}, and ${inWords(culprit)}: the condition was decided wrongly.`;
  return { workload, key, what, operations: inOrder([...before, culprit]), culprit };
}

function stepped(value: string | null, { call, outcome }: Operation): string | null {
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
