/** The sequential specification of a store with multi-key transactions. Keys are identified by index. */
import { assert, assertNever } from '../../base/index.js';
import { type HistoryRecord, isTransaction, type OperationRecord } from './history.js';
import type { KeyFact, Model, RegisterValue, TimedOperation } from './model.js';
import {
  type KeyComparison,
  type KeyOperation,
  type KeyOutcome,
  parseInteger,
  type TransactionInput,
  type TransactionOutput,
} from './transaction.js';

type WithKeyIndex<KeyedItem> = KeyedItem extends { readonly key: string }
  ? Omit<KeyedItem, 'key'> & { readonly keyIndex: number }
  : never;
type Comparison = WithKeyIndex<KeyComparison>;
type Operation = WithKeyIndex<KeyOperation>;

type Input = {
  readonly comparisons: readonly Comparison[];
  readonly thenDo: readonly Operation[];
  readonly elseDo: readonly Operation[];
};

/** A record with indexes in place of keys. A single-key operation is represented as a transaction too. */
export type MultiKeyRecord<Original> = TimedOperation & {
  readonly input: Input;
  readonly output: TransactionOutput;
  readonly original: Original;
};

export function toMultiKeyRecord<Original extends HistoryRecord>(
  record: Original,
  keyIndexes: ReadonlyMap<string, number>,
): MultiKeyRecord<Original> {
  const { input, output } = isTransaction(record) ? record : asTransaction(record);
  const withKeyIndex = <KeyedItem extends { readonly key: string }>({
    key,
    ...rest
  }: KeyedItem): WithKeyIndex<KeyedItem> =>
    ({ ...rest, keyIndex: keyIndexes.get(key) }) as unknown as WithKeyIndex<KeyedItem>;
  const indexOperations = (list: readonly KeyOperation[]): readonly Operation[] =>
    list.map((operation) => {
      const isCanonical = operation.op !== 'put' || !isNonCanonicalNumber(operation.value);
      assert(isCanonical, () => `a number is not written as an increment would write it: ${JSON.stringify(operation)}`);
      return withKeyIndex(operation) as Operation;
    });
  return {
    invoked: record.invoked,
    completed: record.completed,
    input: {
      comparisons: input.comparisons.map((comparison) => withKeyIndex(comparison) as Comparison),
      thenDo: indexOperations(input.thenDo),
      elseDo: indexOperations(input.elseDo),
    },
    output,
    original: record,
  };
}

/**
 * Whether the value is a non-canonical spelling of a number. Two spellings of one number would hide which value an
 * increment observed.
 */
const isNonCanonicalNumber = (value: string): boolean => {
  const number = parseInteger(value);
  return !Number.isNaN(number) && String(number) !== value;
};

type AsTransaction = { readonly input: TransactionInput; readonly output: TransactionOutput };

function asTransaction({ key, input, output }: OperationRecord): AsTransaction {
  const { kind } = output;
  const unconditional = (operation: KeyOperation): AsTransaction => ({
    input: { comparisons: [], thenDo: [operation], elseDo: [] },
    output: kind === 'ok' ? { kind, branch: 'then', outcomes: [outcomeOf(output)] } : { kind },
  });
  switch (input.op) {
    case 'get':
    case 'delete':
      return unconditional({ op: input.op, key });
    case 'put':
      return unconditional({ op: 'put', key, value: input.value });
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

function comparisonHolds(comparison: Comparison, value: RegisterValue): boolean {
  if ('is' in comparison) return value === comparison.is;
  if ('isNot' in comparison) return value !== comparison.isNot;
  const number = parseInteger(value);
  return 'isAtLeast' in comparison ? number >= comparison.isAtLeast : number <= comparison.isAtMost;
}

/** The key's value after the operation, or undefined if the operation is impossible. */
function valueAfter(operation: Operation, value: RegisterValue): RegisterValue | undefined {
  if (operation.op === 'get') return value;
  if (operation.op === 'put') return operation.value;
  if (operation.op === 'delete') return null;
  const sum = (value === null ? 0 : parseInteger(value)) + operation.by;
  return Number.isSafeInteger(sum) ? String(sum) : undefined;
}

function matchesOutcome(
  { value, found }: KeyOutcome,
  { op }: Operation,
  before: RegisterValue,
  after: RegisterValue,
): boolean {
  if (found !== undefined && found !== (before !== null)) return false;
  return value === undefined || value === (op === 'increment' ? after : before);
}

type State = readonly RegisterValue[];

function step(state: State, input: Input, output: TransactionOutput): State | undefined {
  const branch = input.comparisons.every((item) => comparisonHolds(item, state[item.keyIndex] as RegisterValue))
    ? 'then'
    : 'else';
  const isKnown = output.kind === 'ok';
  if (isKnown && output.branch !== branch) return undefined;
  let nextState: RegisterValue[] | undefined;
  for (const [position, operation] of (branch === 'then' ? input.thenDo : input.elseDo).entries()) {
    const before = state[operation.keyIndex] as RegisterValue;
    const after = valueAfter(operation, before);
    if (after === undefined) return isKnown ? undefined : state;
    if (isKnown && !matchesOutcome(output.outcomes[position] as KeyOutcome, operation, before, after)) return undefined;
    if (after === before) continue;
    nextState ??= [...state];
    nextState[operation.keyIndex] = after;
  }
  return output.kind === 'refused' ? undefined : (nextState ?? state);
}

const isWrite = ({ op }: Operation): boolean => op !== 'get';

/** The only value that the operation can have observed, or undefined if there are several. */
function observedValueOf(operation: Operation, { value, found }: KeyOutcome): RegisterValue | undefined {
  if (operation.op !== 'increment') return value ?? (value === null || found === false ? null : undefined);
  const number = parseInteger(value ?? null) - operation.by;
  // An increment whose result equals its amount observed either 0 or an absent key.
  return number === 0 || Number.isNaN(number) ? undefined : String(number);
}

/** Whether the operation's effect or result depends on the current value. */
const dependsOnValue = (operation: Operation, { value, found }: KeyOutcome): boolean =>
  operation.op === 'increment' || found !== undefined || value !== undefined;

function readSet({ comparisons, thenDo, elseDo }: Input, output: TransactionOutput): readonly KeyFact[] {
  const observedByKey = new Map<number, RegisterValue | undefined>();
  const add = (keyIndex: number, value: RegisterValue | undefined): unknown =>
    observedByKey.set(keyIndex, observedByKey.get(keyIndex) === undefined ? value : observedByKey.get(keyIndex));
  const isThen = output.kind === 'ok' && output.branch === 'then';
  for (const item of comparisons) add(item.keyIndex, isThen && 'is' in item ? item.is : undefined);
  if (output.kind === 'ok') {
    for (const [position, operation] of (isThen ? thenDo : elseDo).entries()) {
      const outcome = output.outcomes[position] as KeyOutcome;
      if (dependsOnValue(operation, outcome)) add(operation.keyIndex, observedValueOf(operation, outcome));
    }
  } else {
    for (const { op, keyIndex } of [...thenDo, ...elseDo]) if (op === 'increment') add(keyIndex, undefined);
  }
  return [...observedByKey].map(([keyIndex, value]) => ({ keyIndex, value }));
}

function writeSet({ thenDo, elseDo }: Input, output: TransactionOutput): readonly KeyFact[] {
  if (output.kind === 'refused') return [];
  const writtenFact = (operation: Operation, { value }: KeyOutcome): KeyFact => {
    if (operation.op === 'put') return { keyIndex: operation.keyIndex, value: operation.value };
    return { keyIndex: operation.keyIndex, value: operation.op === 'delete' ? null : (value ?? undefined) };
  };
  if (output.kind === 'unknown') return [...thenDo, ...elseDo].filter(isWrite).map((item) => writtenFact(item, {}));
  return (output.branch === 'then' ? thenDo : elseDo).flatMap((item, position) =>
    isWrite(item) ? [writtenFact(item, output.outcomes[position] as KeyOutcome)] : [],
  );
}

function mayObserve(value: RegisterValue, keyIndex: number, input: Input, output: TransactionOutput): boolean {
  const { comparisons, thenDo, elseDo } = input;
  const isThen = comparisons.every((item) => item.keyIndex !== keyIndex || comparisonHolds(item, value));
  if (output.kind === 'refused') return true;
  if (output.kind === 'unknown') return elseDo.some(isWrite) || (isThen && thenDo.some(isWrite));
  if (output.branch === 'then' && !isThen) return false;
  return (output.branch === 'then' ? thenDo : elseDo).every((operation, position) => {
    if (operation.keyIndex !== keyIndex) return true;
    const after = valueAfter(operation, value);
    return after !== undefined && matchesOutcome(output.outcomes[position] as KeyOutcome, operation, value, after);
  });
}

/** The model of `keyCount` keys, all initially absent. */
export const multiKeyModel = <Original>(keyCount: number): Model<State, MultiKeyRecord<Original>> => ({
  init: () => new Array<RegisterValue>(keyCount).fill(null),
  step,
  key: (state) => state.map((value) => (value === null ? '-' : `${value.length}:${value}`)).join(),
  footprint: { values: (state) => state, readSet, writeSet, mayObserve },
});
