/**
 * What a store must do, as three pure functions, and what may be known about it without running it.
 */
import { assertNever } from '../../base/index.js';
import type { OperationInput, OperationOutput, OperationRecord } from './history.js';

/** What the search has to know of a record. */
export type Recorded = {
  readonly invoked: number;
  readonly completed: number;
  readonly input: unknown;
  readonly output: { readonly kind: string };
};

/** A sequential specification: of one key, unless it says otherwise. States are immutable. */
export type Model<State, Operation extends Recorded = OperationRecord> = {
  /** The state before the first operation. */
  init(): State;
  /**
   * The state after the operation, or undefined when this output is impossible in this state. An operation with an
   * unknown outcome does what it would do if it took effect now; that is always possible.
   */
  step(state: State, input: Operation['input'], output: Operation['output']): State | undefined;
  /** The same text for equal states, different texts for different ones. */
  key(state: State): string;
  /** Without it every verdict is the same, but large histories take longer and failing ones are not shrunk. */
  readonly footprint?: Footprint<State, Operation>;
};

export type Value = string | null;

/** What the key of this number holds; undefined: anything. */
export type Fact = { readonly at: number; readonly value: Value | undefined };

/** As text; the value that stands for anything differs from every other. */
export const factText = ({ at, value }: Fact): string =>
  value === undefined ? `${at}` : value === null ? `${at}:` : `${at}=${value}`;

/** What an operation touches. For models whose state is what each key holds. */
export type Footprint<State, Operation extends Recorded = OperationRecord> = {
  /** What each key holds, by number. */
  values(state: State): readonly Value[];
  /**
   * What it looks at: whether it is possible, what it leaves and what it answers depend on nothing else. With the only
   * value that makes it possible, where there is one.
   */
  needs(input: Operation['input'], output: Operation['output']): readonly Fact[];
  /** What it may leave; all of it when it is known to have happened. */
  leaves(input: Operation['input'], output: Operation['output']): readonly Fact[];
  /** Whether this value, at a key that it looks at, may be what it met; not so where nothing would have come of it. */
  mayMeet(value: Value, at: number, input: Operation['input'], output: Operation['output']): boolean;
};

/** A key that holds a text, or null when it is absent. */
export const registerModel: Model<Value> = {
  init: () => null,

  step(state, input, output) {
    switch (input.op) {
      case 'get':
        return isSeen(state, output) ? state : undefined;
      case 'put':
        return input.value;
      case 'delete':
        return isSeen(state, output) ? null : undefined;
      case 'cas': {
        const isMet = state === input.expected;
        if (output.kind === 'unknown') return isMet ? input.value : state;
        if (output.kind === 'ok') return isMet ? input.value : undefined;
        return !isMet && isSeen(state, output) ? state : undefined;
      }
      default:
        return assertNever(input, 'operation');
    }
  },

  key: (state) => (state === null ? '' : `=${state}`),

  footprint: {
    values: (state) => [state],
    needs(input, output) {
      const isBlind =
        input.op === 'put' || (input.op === 'delete' && (output.kind !== 'ok' || output.found === undefined));
      return isBlind ? [] : [{ at: 0, value: neededBy(input, output) }];
    },
    leaves(input, output) {
      if (input.op === 'get' || output.kind === 'refused') return [];
      return [{ at: 0, value: input.op === 'delete' ? null : input.value }];
    },
    mayMeet(value, _, input, output) {
      const after = registerModel.step(value, input, output);
      return after !== undefined && (output.kind !== 'unknown' || after !== value);
    },
  },
};

/** The only value with which it is possible; undefined when there are more. */
function neededBy(input: OperationInput, output: OperationOutput): Value | undefined {
  if (input.op === 'cas' && output.kind === 'ok') return input.expected;
  if (output.kind === 'unknown') return undefined;
  if (output.value !== undefined) return output.value;
  return output.kind === 'ok' && output.found === false ? null : undefined;
}

/** Whether an operation that met `state` can have reported this. */
function isSeen(state: string | null, output: OperationOutput): boolean {
  if (output.kind === 'unknown') return true;
  if (output.value !== undefined && output.value !== state) return false;
  return output.kind !== 'ok' || output.found === undefined || output.found === (state !== null);
}
