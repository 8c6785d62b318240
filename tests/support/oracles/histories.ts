import { type Random, randomBetween } from '../../../src/base/index.js';
import type {
  OperationHistory,
  OperationInput,
  OperationOutput,
  OperationRecord,
} from '../../../src/tools/linearizability/index.js';
import { fc } from '../fast-check.js';

type Value = string | null;
type RegisterCall = { readonly input: OperationInput; readonly output: OperationOutput };

const ok = { kind: 'ok' } as const;

export const read = (value: Value): RegisterCall => ({ input: { op: 'get' }, output: { kind: 'ok', value } });
export const put = (value: string): RegisterCall => ({ input: { op: 'put', value }, output: ok });
export const remove = (found?: boolean): RegisterCall => ({
  input: { op: 'delete' },
  output: found === undefined ? ok : { kind: 'ok', found },
});
export const cas = (expected: Value, value: string): RegisterCall => ({
  input: { op: 'cas', expected, value },
  output: ok,
});
export const refused = (expected: Value, value: string, observedValue?: Value): RegisterCall => ({
  input: { op: 'cas', expected, value },
  output: observedValue === undefined ? { kind: 'refused' } : { kind: 'refused', value: observedValue },
});
export const unknown = ({ input }: RegisterCall): RegisterCall => ({ input, output: { kind: 'unknown' } });

/** A call on key `k` from one timestamp to another. A call with an unknown outcome has no end. */
export const span = (invoked: number, completed: number, call: RegisterCall, key = 'k'): OperationRecord => ({
  client: invoked,
  invoked,
  completed: call.output.kind === 'unknown' ? Number.POSITIVE_INFINITY : completed,
  key,
  ...call,
});

/** Calls one after the other. */
export const sequentialHistory = (...calls: readonly RegisterCall[]): OperationHistory =>
  calls.map((call, at) => span(2 * at, 2 * at + 1, call));

export type RegisterWorkload = {
  readonly random: Random;
  readonly operations: number;
  readonly clients: number;
  readonly keys?: number;
  /** One in this many operations has an unknown outcome; 0 means none. */
  readonly unknownEvery?: number;
  /** The number of distinct values. By default every write has its own. */
  readonly values?: number;
};

/** A history that a real register made: every operation takes effect at a random instant while it is open. */
export function recordedHistory(workload: RegisterWorkload): OperationRecord[] {
  const { random, operations, clients, keys = 1, unknownEvery = 0, values } = workload;
  const chance = (oneIn: number) => oneIn > 0 && randomBetween(random, 1, oneIn) === 1;
  const freeAt = new Array<number>(clients).fill(0);
  const plannedOperations = Array.from({ length: operations }, (_, at) => {
    const client = randomBetween(random, 0, clients - 1);
    const invoked = (freeAt[client] as number) + randomBetween(random, 0, 3);
    const completed = invoked + randomBetween(random, 0, 12);
    freeAt[client] = completed + 1;
    // Of those whose outcome is unknown, half take effect, and of these some only much later.
    const isUnknown = chance(unknownEvery);
    const isLost = isUnknown && chance(2);
    const latestEffectAt = isUnknown && chance(2) ? completed + 200 : completed;
    const effectAt = invoked + ((latestEffectAt - invoked) * randomBetween(random, 0, 1000)) / 1000;
    return {
      at,
      client,
      invoked,
      completed,
      effectAt,
      isUnknown,
      isLost,
      key: `k${randomBetween(random, 0, keys - 1)}`,
    };
  });
  const state = new Map<string, string>();
  const history: OperationRecord[] = [];
  for (const plan of plannedOperations.sort((a, b) => a.effectAt - b.effectAt)) {
    const { client, invoked, key, isUnknown, isLost } = plan;
    const value = `v${values === undefined ? plan.at : randomBetween(random, 1, values)}`;
    const input = randomInput(random, state.get(key) ?? null, value);
    const output = isLost ? ok : applyTo(state, key, input, random);
    if (isUnknown && input.op === 'get') continue;
    const completed = isUnknown ? Number.POSITIVE_INFINITY : plan.completed;
    history.push({ client, invoked, completed, key, input, output: isUnknown ? { kind: 'unknown' } : output });
  }
  return history.sort((a, b) => a.invoked - b.invoked);
}

function randomInput(random: Random, current: Value, value: string): OperationInput {
  const roll = randomBetween(random, 1, 20);
  if (roll <= 9) return { op: 'get' };
  if (roll <= 15) return { op: 'put', value };
  if (roll === 16) return { op: 'delete' };
  return { op: 'cas', expected: roll === 17 ? 'never written' : current, value };
}

function applyTo(state: Map<string, string>, key: string, input: OperationInput, random: Random): OperationOutput {
  const previousValue = state.get(key) ?? null;
  if (input.op === 'get') return { kind: 'ok', value: previousValue };
  if (input.op === 'cas' && input.expected !== previousValue) {
    return randomBetween(random, 0, 1) === 0 ? { kind: 'refused' } : { kind: 'refused', value: previousValue };
  }
  if (input.op !== 'delete') state.set(key, input.value);
  else state.delete(key);
  return input.op === 'delete' && randomBetween(random, 0, 1) === 0
    ? { kind: 'ok', found: previousValue !== null }
    : ok;
}

/** A few arbitrary operations on one key that overlap in any way. Most such histories are not linearizable. */
export function anyHistory(maxLength: number): fc.Arbitrary<OperationRecord[]> {
  const value = fc.constantFrom('a', 'b', 'c');
  const observedValue = fc.option(value);
  const call: fc.Arbitrary<RegisterCall> = fc.oneof(
    { weight: 4, arbitrary: observedValue.map(read) },
    { weight: 3, arbitrary: value.map(put) },
    fc.constantFrom(remove(), remove(true), remove(false)),
    fc.tuple(observedValue, value).map(([expected, newValue]) => cas(expected, newValue)),
    fc.tuple(observedValue, value).map(([expected, newValue]) => refused(expected, newValue)),
    fc
      .tuple(observedValue, value, observedValue)
      .map(([expected, newValue, actualValue]) => refused(expected, newValue, actualValue)),
    value.map((newValue) => unknown(put(newValue))),
    fc.constant(unknown(remove())),
    fc.tuple(observedValue, value).map(([expected, newValue]) => unknown(cas(expected, newValue))),
  );
  const record = fc
    .tuple(fc.integer({ min: 0, max: 12 }), fc.integer({ min: 0, max: 6 }), call)
    .map(([invoked, length, drawnCall]) => span(invoked, invoked + length, drawnCall));
  return fc.array(record, { minLength: 1, maxLength });
}

/**
 * Linearizability by its definition, in exponential time: is there an order of all completed operations and some of the
 * unknown ones that respects real-time precedence, and in which a register returns the recorded results?
 */
export function isLinearizableByBruteForce(history: OperationHistory): boolean {
  const hasValidOrder = (order: OperationHistory, remaining: OperationHistory): boolean => {
    const isComplete = remaining.every(({ completed }) => completed === Number.POSITIVE_INFINITY);
    if (isComplete && respectsTime(order) && matchesRegister(order)) return true;
    return remaining.some((candidate) =>
      hasValidOrder(
        [...order, candidate],
        remaining.filter((other) => other !== candidate),
      ),
    );
  };
  return hasValidOrder([], history);
}

const respectsTime = (order: OperationHistory): boolean =>
  order.every((first, at) => order.slice(at + 1).every((second) => second.completed >= first.invoked));

function matchesRegister(order: OperationHistory): boolean {
  let value: Value = null;
  for (const { input, output } of order) {
    const previousValue: Value = value;
    const wouldSwap = input.op === 'cas' && input.expected === previousValue;
    if (input.op === 'put' || wouldSwap) value = input.value;
    if (input.op === 'delete') value = null;
    if (output.kind === 'unknown') continue;
    if (input.op === 'cas' && wouldSwap !== (output.kind === 'ok')) return false;
    if (output.value !== undefined && output.value !== previousValue) return false;
    if (output.kind === 'ok' && output.found !== undefined && output.found !== (previousValue !== null)) return false;
  }
  return true;
}
