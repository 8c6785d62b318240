/**
 * The checker's model of a store: three pure functions, and an optional static description of what each operation reads
 * and writes.
 */
import { assertNever } from '../../base/index.js';
import type { OperationInput, OperationOutput, OperationRecord } from './history.js';

/** The fields of a record that the search needs. */
export type TimedOperation = {
  readonly invoked: number;
  readonly completed: number;
  readonly input: unknown;
  readonly output: { readonly kind: string };
};

/** A sequential specification, of one key unless stated otherwise. States are immutable. */
export type Model<State, Operation extends TimedOperation = OperationRecord> = {
  /** The state before the first operation. */
  init(): State;
  /**
   * Returns the state after the operation, or undefined if this output is impossible in this state. An operation with
   * an unknown outcome is applied as if it took effect now, which is always possible.
   */
  step(state: State, input: Operation['input'], output: Operation['output']): State | undefined;
  /** A string that is equal for two states if and only if they are equal. */
  key(state: State): string;
  /** Without a footprint the verdicts are the same, but large histories take longer and failing ones are not shrunk. */
  readonly footprint?: Footprint<State, Operation>;
};

export type RegisterValue = string | null;

/** States that the key with index `keyIndex` holds `value`. Undefined stands for any value. */
export type KeyFact = { readonly keyIndex: number; readonly value: RegisterValue | undefined };

/** Encodes a fact as a string. The wildcard's string differs from that of every value. */
export const encodeFact = ({ keyIndex, value }: KeyFact): string =>
  value === undefined ? `${keyIndex}` : value === null ? `${keyIndex}:` : `${keyIndex}=${value}`;

/** The read set and write set of an operation, for models whose state is the value of each key. */
export type Footprint<State, Operation extends TimedOperation = OperationRecord> = {
  /** The value of each key, by index. */
  values(state: State): readonly RegisterValue[];
  /**
   * The read set. Whether the operation is possible, what it writes and what it returns depend only on these keys. If
   * only one value makes the operation possible, the fact names it.
   */
  readSet(input: Operation['input'], output: Operation['output']): readonly KeyFact[];
  /** The write set: the values that the operation may store. It stores all of them if it is known to have happened. */
  writeSet(input: Operation['input'], output: Operation['output']): readonly KeyFact[];
  /**
   * Whether the operation can have observed this value at a key in its read set. False for an unknown operation that
   * would have had no effect with that value.
   */
  mayObserve(value: RegisterValue, keyIndex: number, input: Operation['input'], output: Operation['output']): boolean;
};

/** A register that holds a string, or null if the key is absent. */
export const registerModel: Model<RegisterValue> = {
  init: () => null,

  step(state, input, output) {
    switch (input.op) {
      case 'get':
        return matchesOutput(state, output) ? state : undefined;
      case 'put':
        return input.value;
      case 'delete':
        return matchesOutput(state, output) ? null : undefined;
      case 'cas': {
        const isConditionMet = state === input.expected;
        if (output.kind === 'unknown') return isConditionMet ? input.value : state;
        if (output.kind === 'ok') return isConditionMet ? input.value : undefined;
        return !isConditionMet && matchesOutput(state, output) ? state : undefined;
      }
      default:
        return assertNever(input, 'operation');
    }
  },

  key: (state) => (state === null ? '' : `=${state}`),

  footprint: {
    values: (state) => [state],
    readSet(input, output) {
      const isBlind =
        input.op === 'put' || (input.op === 'delete' && (output.kind !== 'ok' || output.found === undefined));
      return isBlind ? [] : [{ keyIndex: 0, value: requiredValueOf(input, output) }];
    },
    writeSet(input, output) {
      if (input.op === 'get' || output.kind === 'refused') return [];
      return [{ keyIndex: 0, value: input.op === 'delete' ? null : input.value }];
    },
    mayObserve(value, _, input, output) {
      const valueAfter = registerModel.step(value, input, output);
      return valueAfter !== undefined && (output.kind !== 'unknown' || valueAfter !== value);
    },
  },
};

/** The only value with which the operation is possible, or undefined if there are several. */
function requiredValueOf(input: OperationInput, output: OperationOutput): RegisterValue | undefined {
  if (input.op === 'cas' && output.kind === 'ok') return input.expected;
  if (output.kind === 'unknown') return undefined;
  if (output.value !== undefined) return output.value;
  return output.kind === 'ok' && output.found === false ? null : undefined;
}

/** Whether an operation that observed `state` can have returned this output. */
function matchesOutput(state: string | null, output: OperationOutput): boolean {
  if (output.kind === 'unknown') return true;
  if (output.value !== undefined && output.value !== state) return false;
  return output.kind !== 'ok' || output.found === undefined || output.found === (state !== null);
}
