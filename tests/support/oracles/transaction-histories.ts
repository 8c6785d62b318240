/** Histories of multi-key operations: written out, recorded from a correct store, or arbitrary. */

import { type Random, randomBetween } from '../../../src/base/index.js';
import type {
  HistoryRecord,
  KeyComparison,
  KeyOperation,
  KeyOutcome,
  TransactionInput,
  TransactionOutput,
  TransactionRecord,
} from '../../../src/tools/linearizability/index.js';
import { fc } from '../fast-check.js';

type Value = string | null;
type HistoryTransaction = { readonly input: TransactionInput; readonly output: TransactionOutput };

export const timedCall = (
  invoked: number,
  completed: number,
  { input, output }: HistoryTransaction,
): TransactionRecord => ({
  client: invoked,
  invoked,
  completed: output.kind === 'unknown' ? Number.POSITIVE_INFINITY : completed,
  input,
  output,
});

/** A history of sequential calls. */
export const sequentialHistory = (...calls: readonly HistoryTransaction[]): readonly TransactionRecord[] =>
  calls.map((call, index) => timedCall(2 * index, 2 * index + 1, call));

export const get = (key: string): KeyOperation => ({ op: 'get', key });
export const put = (key: string, value: string): KeyOperation => ({ op: 'put', key, value });
export const remove = (key: string): KeyOperation => ({ op: 'delete', key });
export const add = (key: string, by: number): KeyOperation => ({ op: 'increment', key, by });

/** A transaction without comparisons. `came` holds the results of its operations, if known. */
export const transactionOf = (
  operations: readonly KeyOperation[],
  outcomes: readonly KeyOutcome[] = [],
): HistoryTransaction => ({
  input: { comparisons: [], thenDo: operations, elseDo: [] },
  output: { kind: 'ok', branch: 'then', outcomes: operations.map((_, index) => outcomes[index] ?? {}) },
});

export const readOf = (values: Readonly<Record<string, Value>>): HistoryTransaction =>
  transactionOf(
    Object.keys(values).map(get),
    Object.values(values).map((value) => ({ value })),
  );

export const unanswered = ({ input }: HistoryTransaction): HistoryTransaction => ({
  input,
  output: { kind: 'unknown' },
});

export const when = (
  comparisons: readonly KeyComparison[],
  { input, output }: HistoryTransaction,
): HistoryTransaction => ({
  input: { ...input, comparisons },
  output,
});

/** The same transaction with failed comparisons and an empty else branch. */
export const otherwise = ({ input }: HistoryTransaction): HistoryTransaction => ({
  input,
  output: { kind: 'ok', branch: 'else', outcomes: [] },
});

/** A store that executes one transaction at a time. */
class SerialStore {
  private values = new Map<string, string>();

  execute({ comparisons, thenDo, elseDo }: TransactionInput): TransactionOutput {
    const valuesBefore = this.values;
    const branch = comparisons.every((item) => this.comparisonHolds(item)) ? 'then' : 'else';
    const valuesAfter = new Map(valuesBefore);
    const outcomes: KeyOutcome[] = [];
    for (const operation of branch === 'then' ? thenDo : elseDo) {
      const { op, key } = operation;
      const value = valuesBefore.get(key) ?? null;
      if (op === 'get') outcomes.push({ value, found: value !== null });
      else if (op === 'delete') {
        valuesAfter.delete(key);
        outcomes.push({ found: value !== null });
      } else if (op === 'put') {
        valuesAfter.set(key, operation.value);
        outcomes.push({});
      } else {
        if (!/^(-?\d+)?$/.test(value ?? '')) return { kind: 'refused' };
        valuesAfter.set(key, `${Number(value ?? '') + operation.by}`);
        outcomes.push({ value: valuesAfter.get(key) as string });
      }
    }
    this.values = valuesAfter;
    return { kind: 'ok', branch, outcomes };
  }

  private comparisonHolds(comparison: KeyComparison): boolean {
    const value = this.values.get(comparison.key) ?? null;
    if ('is' in comparison) return comparison.is === value;
    if ('isNot' in comparison) return comparison.isNot !== value;
    if (value === null || !/^-?\d+$/.test(value)) return false;
    return 'isAtLeast' in comparison ? Number(value) >= comparison.isAtLeast : Number(value) <= comparison.isAtMost;
  }
}

/**
 * Strict serializability by its definition: is there an order that respects real time, and in which a store returns the
 * recorded results?
 */
export function isSerializableByBruteForce(history: readonly TransactionRecord[]): boolean {
  const matchesStore = (order: readonly TransactionRecord[]): boolean => {
    const store = new SerialStore();
    return order.every(({ input, output }) => isSame(output, store.execute(input)));
  };
  const canExtend = (order: readonly TransactionRecord[], remaining: readonly TransactionRecord[]): boolean => {
    if (!matchesStore(order)) return false;
    if (remaining.every(({ output }) => output.kind === 'unknown')) return true;
    const candidates = remaining.filter((item) => remaining.every((other) => other.completed >= item.invoked));
    return candidates.some((item) =>
      canExtend(
        [...order, item],
        remaining.filter((other) => other !== item),
      ),
    );
  };
  return canExtend([], history);
}

/** Whether the reported output matches the actual one, as far as it was reported. */
function isSame(reported: TransactionOutput, actual: TransactionOutput): boolean {
  if (reported.kind === 'unknown') return true;
  if (reported.kind !== 'ok' || actual.kind !== 'ok') return reported.kind === actual.kind;
  if (reported.branch !== actual.branch) return false;
  return reported.outcomes.every(({ value, found }, index) => {
    const actualOutcome = actual.outcomes[index] as KeyOutcome;
    return (
      (value === undefined || value === actualOutcome.value) && (found === undefined || found === actualOutcome.found)
    );
  });
}

const keys = ['a', 'b', 'c'];

/** A few arbitrary transactions. Most such histories are not serializable. */
export function anyTransactions(maxLength: number): fc.Arbitrary<TransactionRecord[]> {
  const key = fc.constantFrom(...keys);
  const value = fc.constantFrom('1', '2', 'x');
  const observedValue = fc.option(value);
  const comparison: fc.Arbitrary<KeyComparison> = fc.oneof(
    fc.record({ key, is: observedValue }),
    fc.record({ key, isNot: observedValue }),
    fc.record({ key, isAtLeast: fc.constantFrom(1, 2) }),
    fc.record({ key, isAtMost: fc.constantFrom(1, 2) }),
  );
  const operation: fc.Arbitrary<KeyOperation> = fc.oneof(
    { weight: 3, arbitrary: key.map(get) },
    { weight: 3, arbitrary: fc.tuple(key, value).map(([name, newValue]) => put(name, newValue)) },
    key.map(remove),
    fc.tuple(key, fc.constantFrom(1, 1, -1)).map(([name, by]) => add(name, by)),
  );
  const branch = fc.uniqueArray(operation, { minLength: 1, maxLength: 2, selector: (item) => item.key });
  const input: fc.Arbitrary<TransactionInput> = fc.record({
    comparisons: fc.oneof(fc.constant([]), fc.array(comparison, { maxLength: 2 })),
    thenDo: branch,
    elseDo: fc.oneof(fc.constant([]), branch),
  });
  const outcome = ({ op }: KeyOperation): fc.Arbitrary<KeyOutcome> => {
    if (op === 'put') return fc.constant({});
    if (op === 'delete') return fc.constantFrom({}, { found: true }, { found: false });
    if (op === 'get')
      return fc.oneof(
        observedValue.map((read) => ({ value: read })),
        fc.constant({}),
      );
    return fc.oneof(
      fc.constantFrom('0', '1', '2').map((sum) => ({ value: sum })),
      fc.constant({}),
    );
  };
  const call = input.chain(({ comparisons, thenDo, elseDo }) => {
    const branchOutput = (name: 'then' | 'else'): fc.Arbitrary<TransactionOutput> =>
      fc
        .tuple(...(name === 'then' ? thenDo : elseDo).map(outcome))
        .map((outcomes) => ({ kind: 'ok', branch: name, outcomes }));
    const output = fc.oneof(
      { weight: 6, arbitrary: branchOutput('then') },
      { weight: comparisons.length, arbitrary: branchOutput('else') },
      { weight: 2, arbitrary: fc.constant<TransactionOutput>({ kind: 'unknown' }) },
      fc.constant<TransactionOutput>({ kind: 'refused' }),
    );
    return output.map((drawnOutput) => ({ input: { comparisons, thenDo, elseDo }, output: drawnOutput }));
  });
  const record = fc
    .tuple(fc.integer({ min: 0, max: 12 }), fc.integer({ min: 0, max: 6 }), call)
    .map(([invoked, length, item]) => timedCall(invoked, invoked + length, item));
  return fc.array(record, { minLength: 1, maxLength });
}

export type TransactionWorkload = {
  readonly random: Random;
  readonly operations: number;
  readonly clients: number;
  readonly keys: number;
  /** One in this many transactions has an unknown outcome; 0 means none. */
  readonly unknownEvery?: number;
};

/**
 * The history of a correct store of accounts. Each operation takes effect at a random instant while it is open, and
 * some unanswered ones much later.
 */
export function recordedTransactions(workload: TransactionWorkload): HistoryRecord[] {
  const { random, operations, clients, unknownEvery = 0 } = workload;
  const chance = (oneIn: number): boolean => oneIn > 0 && randomBetween(random, 1, oneIn) === 1;
  const names = Array.from({ length: workload.keys }, (_, number) => `k${number}`);
  const freeAt = new Array<number>(clients).fill(0);
  const plannedTransactions = Array.from({ length: operations }, (_, index) => {
    const client = index % clients;
    const invoked = (freeAt[client] as number) + randomBetween(random, 0, 3);
    const completed = invoked + randomBetween(random, 1, 12);
    freeAt[client] = completed + 1;
    const isUnknown = chance(unknownEvery);
    const latestEffectAt = isUnknown && chance(2) ? completed + 100 : completed;
    const effectAt = isUnknown && chance(2) ? Number.POSITIVE_INFINITY : randomBetween(random, invoked, latestEffectAt);
    return { client, invoked, completed, effectAt, isUnknown, input: randomInput(random, names, index) };
  });
  const store = new SerialStore();
  return plannedTransactions
    .sort((one, other) => (one.effectAt < other.effectAt ? -1 : 1))
    .map(({ client, invoked, completed, effectAt, isUnknown, input }): HistoryRecord => {
      const actualOutput = effectAt === Number.POSITIVE_INFINITY ? undefined : store.execute(input);
      if (isUnknown || actualOutput === undefined) {
        return { client, invoked, completed: Number.POSITIVE_INFINITY, input, output: { kind: 'unknown' } };
      }
      return { client, invoked, completed, input, output: actualOutput };
    })
    .sort((one, other) => one.invoked - other.invoked);
}

function randomInput(random: Random, names: readonly string[], index: number): TransactionInput {
  const from = randomBetween(random, 0, names.length - 1);
  const to = (from + randomBetween(random, 1, names.length - 1)) % names.length;
  const [fromKey, toKey] = [names[from] as string, names[to] as string];
  const roll = randomBetween(random, 1, 10);
  const unconditional = { comparisons: [], elseDo: [] };
  if (roll <= 2) return { ...unconditional, thenDo: names.map(get) };
  if (roll === 3) return { ...unconditional, thenDo: [get(fromKey)] };
  if (roll === 4) return { ...unconditional, thenDo: [put(fromKey, `${index}`)] };
  const by = randomBetween(random, 1, 3);
  if (roll <= 7) return { ...unconditional, thenDo: [add(fromKey, -by), add(toKey, by)] };
  return {
    comparisons: [{ key: fromKey, isAtLeast: by }],
    thenDo: [add(fromKey, -by), add(toKey, by)],
    elseDo: [get(fromKey)],
  };
}
