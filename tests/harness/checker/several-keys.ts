/** The sequential specification of a store with multi-key transactions. Keys are identified by index. */
import { assert, assertNever } from '../../../src/base/index.js';
import { type HistoryRecord, isTransaction, type OperationRecord } from './history.js';
import type { Fact, Model, Recorded, Value } from './model.js';
import {
  type KeyComparison,
  type KeyOperation,
  type KeyOutcome,
  numberIn,
  type TransactionInput,
  type TransactionOutput,
} from './transaction.js';

type Numbered<Named> = Named extends { readonly key: string } ? Omit<Named, 'key'> & { readonly at: number } : never;
type Comparison = Numbered<KeyComparison>;
type Operation = Numbered<KeyOperation>;

type Input = {
  readonly comparisons: readonly Comparison[];
  readonly thenDo: readonly Operation[];
  readonly elseDo: readonly Operation[];
};

/** A record with indexes in place of keys. A single-key operation is represented as a transaction too. */
export type MultiKeyRecord<Original> = Recorded & {
  readonly input: Input;
  readonly output: TransactionOutput;
  readonly original: Original;
};

export function together<Original extends HistoryRecord>(
  record: Original,
  numbers: ReadonlyMap<string, number>,
): MultiKeyRecord<Original> {
  const { input, output } = isTransaction(record) ? record : asTransaction(record);
  const numbered = <Named extends { readonly key: string }>({ key, ...rest }: Named): Numbered<Named> =>
    ({ ...rest, at: numbers.get(key) }) as unknown as Numbered<Named>;
  const operations = (list: readonly KeyOperation[]): readonly Operation[] =>
    list.map((operation) => {
      const isPlain = operation.op !== 'put' || !isOddNumber(operation.value);
      assert(isPlain, () => `a number is not written as an increment would write it: ${JSON.stringify(operation)}`);
      return numbered(operation) as Operation;
    });
  return {
    invoked: record.invoked,
    completed: record.completed,
    input: {
      comparisons: input.comparisons.map((comparison) => numbered(comparison) as Comparison),
      thenDo: operations(input.thenDo),
      elseDo: operations(input.elseDo),
    },
    output,
    original: record,
  };
}

/**
 * Whether the value is a non-canonical spelling of a number. Two spellings of one number would hide which value an
 * increment observed.
 */
const isOddNumber = (value: string): boolean => {
  const number = numberIn(value);
  return !Number.isNaN(number) && String(number) !== value;
};

type AsTransaction = { readonly input: TransactionInput; readonly output: TransactionOutput };

function asTransaction({ key, input, output }: OperationRecord): AsTransaction {
  const { kind } = output;
  const plain = (operation: KeyOperation): AsTransaction => ({
    input: { comparisons: [], thenDo: [operation], elseDo: [] },
    output: kind === 'ok' ? { kind, branch: 'then', outcomes: [outcomeOf(output)] } : { kind },
  });
  switch (input.op) {
    case 'get':
    case 'delete':
      return plain({ op: input.op, key });
    case 'put':
      return plain({ op: 'put', key, value: input.value });
    case 'cas': {
      const { expected, value } = input;
      return {
        input: {
          comparisons: [{ key, is: expected }],
          thenDo: [{ op: 'put', key, value }],
          elseDo: [{ op: 'get', key }],
        },
        output:
          kind === 'unknown'
            ? { kind }
            : { kind: 'ok', branch: kind === 'ok' ? 'then' : 'else', outcomes: [outcomeOf(output)] },
      };
    }
    default:
      return assertNever(input, 'operation');
  }
}

const outcomeOf = (output: KeyOutcome): KeyOutcome => ({
  ...(output.value === undefined ? {} : { value: output.value }),
  ...(output.found === undefined ? {} : { found: output.found }),
});

function holds(comparison: Comparison, value: Value): boolean {
  if ('is' in comparison) return value === comparison.is;
  if ('isNot' in comparison) return value !== comparison.isNot;
  const number = numberIn(value);
  return 'isAtLeast' in comparison ? number >= comparison.isAtLeast : number <= comparison.isAtMost;
}

/** The key's value after the operation, or undefined if the operation is impossible. */
function leftBy(operation: Operation, value: Value): Value | undefined {
  if (operation.op === 'get') return value;
  if (operation.op === 'put') return operation.value;
  if (operation.op === 'delete') return null;
  const sum = (value === null ? 0 : numberIn(value)) + operation.by;
  return Number.isSafeInteger(sum) ? String(sum) : undefined;
}

function isSeen({ value, found }: KeyOutcome, { op }: Operation, before: Value, after: Value): boolean {
  if (found !== undefined && found !== (before !== null)) return false;
  return value === undefined || value === (op === 'increment' ? after : before);
}

type State = readonly Value[];

function step(state: State, input: Input, output: TransactionOutput): State | undefined {
  const branch = input.comparisons.every((each) => holds(each, state[each.at] as Value)) ? 'then' : 'else';
  const isKnown = output.kind === 'ok';
  if (isKnown && output.branch !== branch) return undefined;
  let left: Value[] | undefined;
  for (const [place, operation] of (branch === 'then' ? input.thenDo : input.elseDo).entries()) {
    const before = state[operation.at] as Value;
    const after = leftBy(operation, before);
    if (after === undefined) return isKnown ? undefined : state;
    if (isKnown && !isSeen(output.outcomes[place] as KeyOutcome, operation, before, after)) return undefined;
    if (after === before) continue;
    left ??= [...state];
    left[operation.at] = after;
  }
  return output.kind === 'refused' ? undefined : (left ?? state);
}

const isWrite = ({ op }: Operation): boolean => op !== 'get';

/** The only value that the operation can have observed, or undefined if there are several. */
function metBy(operation: Operation, { value, found }: KeyOutcome): Value | undefined {
  if (operation.op !== 'increment') return value ?? (value === null || found === false ? null : undefined);
  const number = numberIn(value ?? null) - operation.by;
  // An increment whose result equals its amount observed either 0 or an absent key.
  return number === 0 || Number.isNaN(number) ? undefined : String(number);
}

/** Whether the operation's effect or result depends on the current value. */
const looks = (operation: Operation, { value, found }: KeyOutcome): boolean =>
  operation.op === 'increment' || found !== undefined || value !== undefined;

function needs({ comparisons, thenDo, elseDo }: Input, output: TransactionOutput): readonly Fact[] {
  const met = new Map<number, Value | undefined>();
  const add = (at: number, value: Value | undefined): unknown =>
    met.set(at, met.get(at) === undefined ? value : met.get(at));
  const isThen = output.kind === 'ok' && output.branch === 'then';
  for (const each of comparisons) add(each.at, isThen && 'is' in each ? each.is : undefined);
  if (output.kind === 'ok') {
    for (const [place, operation] of (isThen ? thenDo : elseDo).entries()) {
      const outcome = output.outcomes[place] as KeyOutcome;
      if (looks(operation, outcome)) add(operation.at, metBy(operation, outcome));
    }
  } else {
    for (const { op, at } of [...thenDo, ...elseDo]) if (op === 'increment') add(at, undefined);
  }
  return [...met].map(([at, value]) => ({ at, value }));
}

function leaves({ thenDo, elseDo }: Input, output: TransactionOutput): readonly Fact[] {
  if (output.kind === 'refused') return [];
  const left = (operation: Operation, { value }: KeyOutcome): Fact => {
    if (operation.op === 'put') return { at: operation.at, value: operation.value };
    return { at: operation.at, value: operation.op === 'delete' ? null : (value ?? undefined) };
  };
  if (output.kind === 'unknown') return [...thenDo, ...elseDo].filter(isWrite).map((each) => left(each, {}));
  return (output.branch === 'then' ? thenDo : elseDo).flatMap((each, place) =>
    isWrite(each) ? [left(each, output.outcomes[place] as KeyOutcome)] : [],
  );
}

function mayMeet(value: Value, at: number, input: Input, output: TransactionOutput): boolean {
  const { comparisons, thenDo, elseDo } = input;
  const isThen = comparisons.every((each) => each.at !== at || holds(each, value));
  if (output.kind === 'refused') return true;
  if (output.kind === 'unknown') return elseDo.some(isWrite) || (isThen && thenDo.some(isWrite));
  if (output.branch === 'then' && !isThen) return false;
  return (output.branch === 'then' ? thenDo : elseDo).every((operation, place) => {
    if (operation.at !== at) return true;
    const after = leftBy(operation, value);
    return after !== undefined && isSeen(output.outcomes[place] as KeyOutcome, operation, value, after);
  });
}

/** The model of `keyCount` keys, all initially absent. */
export const severalKeysModel = <Original>(keyCount: number): Model<State, MultiKeyRecord<Original>> => ({
  init: () => new Array<Value>(keyCount).fill(null),
  step,
  key: (state) => state.map((value) => (value === null ? '-' : `${value.length}:${value}`)).join(),
  footprint: { values: (state) => state, needs, leaves, mayMeet },
});
