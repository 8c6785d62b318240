/** Histories of multi-key operations: written out, recorded from a correct store, or arbitrary. */

import { type Random, randomBetween } from '../../src/base/index.js';
import type {
  HistoryRecord,
  KeyComparison,
  KeyOperation,
  KeyOutcome,
  TransactionInput,
  TransactionOutput,
  TransactionRecord,
} from '../harness/checker/index.js';
import { fc } from './fast-check.js';

type Value = string | null;
type Call = { readonly input: TransactionInput; readonly output: TransactionOutput };

export const at = (invoked: number, completed: number, { input, output }: Call): TransactionRecord => ({
  client: invoked,
  invoked,
  completed: output.kind === 'unknown' ? Number.POSITIVE_INFINITY : completed,
  input,
  output,
});

/** A history of sequential calls. */
export const oneByOne = (...calls: readonly Call[]): readonly TransactionRecord[] =>
  calls.map((call, place) => at(2 * place, 2 * place + 1, call));

export const get = (key: string): KeyOperation => ({ op: 'get', key });
export const put = (key: string, value: string): KeyOperation => ({ op: 'put', key, value });
export const remove = (key: string): KeyOperation => ({ op: 'delete', key });
export const add = (key: string, by: number): KeyOperation => ({ op: 'increment', key, by });

/** A transaction without comparisons. `came` holds the results of its operations, if known. */
export const does = (operations: readonly KeyOperation[], came: readonly KeyOutcome[] = []): Call => ({
  input: { comparisons: [], thenDo: operations, elseDo: [] },
  output: { kind: 'ok', branch: 'then', outcomes: operations.map((_, place) => came[place] ?? {}) },
});

export const sees = (values: Readonly<Record<string, Value>>): Call =>
  does(
    Object.keys(values).map(get),
    Object.values(values).map((value) => ({ value })),
  );

export const unanswered = ({ input }: Call): Call => ({ input, output: { kind: 'unknown' } });

export const when = (comparisons: readonly KeyComparison[], { input, output }: Call): Call => ({
  input: { ...input, comparisons },
  output,
});

/** The same transaction with failed comparisons and an empty else branch. */
export const otherwise = ({ input }: Call): Call => ({ input, output: { kind: 'ok', branch: 'else', outcomes: [] } });

/** A store that executes one transaction at a time. */
export class PlainStore {
  private values = new Map<string, string>();

  do({ comparisons, thenDo, elseDo }: TransactionInput): TransactionOutput {
    const before = this.values;
    const branch = comparisons.every((each) => this.holds(each)) ? 'then' : 'else';
    const after = new Map(before);
    const outcomes: KeyOutcome[] = [];
    for (const operation of branch === 'then' ? thenDo : elseDo) {
      const { op, key } = operation;
      const value = before.get(key) ?? null;
      if (op === 'get') outcomes.push({ value, found: value !== null });
      else if (op === 'delete') {
        after.delete(key);
        outcomes.push({ found: value !== null });
      } else if (op === 'put') {
        after.set(key, operation.value);
        outcomes.push({});
      } else {
        if (!/^(-?\d+)?$/.test(value ?? '')) return { kind: 'refused' };
        after.set(key, `${Number(value ?? '') + operation.by}`);
        outcomes.push({ value: after.get(key) as string });
      }
    }
    this.values = after;
    return { kind: 'ok', branch, outcomes };
  }

  private holds(comparison: KeyComparison): boolean {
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
  const answersSo = (order: readonly TransactionRecord[]): boolean => {
    const store = new PlainStore();
    return order.every(({ input, output }) => isSame(output, store.do(input)));
  };
  const goesOn = (order: readonly TransactionRecord[], rest: readonly TransactionRecord[]): boolean => {
    if (!answersSo(order)) return false;
    if (rest.every(({ output }) => output.kind === 'unknown')) return true;
    const mayBeNext = rest.filter((each) => rest.every((other) => other.completed >= each.invoked));
    return mayBeNext.some((each) =>
      goesOn(
        [...order, each],
        rest.filter((other) => other !== each),
      ),
    );
  };
  return goesOn([], history);
}

/** Whether the reported output matches the actual one, as far as it was reported. */
function isSame(told: TransactionOutput, done: TransactionOutput): boolean {
  if (told.kind === 'unknown') return true;
  if (told.kind !== 'ok' || done.kind !== 'ok') return told.kind === done.kind;
  if (told.branch !== done.branch) return false;
  return told.outcomes.every(({ value, found }, place) => {
    const came = done.outcomes[place] as KeyOutcome;
    return (value === undefined || value === came.value) && (found === undefined || found === came.found);
  });
}

const keys = ['a', 'b', 'c'];

/** A few arbitrary transactions. Most such histories are not serializable. */
export function anyTransactions(maxLength: number): fc.Arbitrary<TransactionRecord[]> {
  const key = fc.constantFrom(...keys);
  const value = fc.constantFrom('1', '2', 'x');
  const seen = fc.option(value);
  const comparison: fc.Arbitrary<KeyComparison> = fc.oneof(
    fc.record({ key, is: seen }),
    fc.record({ key, isNot: seen }),
    fc.record({ key, isAtLeast: fc.constantFrom(1, 2) }),
    fc.record({ key, isAtMost: fc.constantFrom(1, 2) }),
  );
  const operation: fc.Arbitrary<KeyOperation> = fc.oneof(
    { weight: 3, arbitrary: key.map(get) },
    { weight: 3, arbitrary: fc.tuple(key, value).map(([name, next]) => put(name, next)) },
    key.map(remove),
    fc.tuple(key, fc.constantFrom(1, 1, -1)).map(([name, by]) => add(name, by)),
  );
  const branch = fc.uniqueArray(operation, { minLength: 1, maxLength: 2, selector: (each) => each.key });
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
        seen.map((read) => ({ value: read })),
        fc.constant({}),
      );
    return fc.oneof(
      fc.constantFrom('0', '1', '2').map((sum) => ({ value: sum })),
      fc.constant({}),
    );
  };
  const call = input.chain(({ comparisons, thenDo, elseDo }) => {
    const done = (name: 'then' | 'else'): fc.Arbitrary<TransactionOutput> =>
      fc
        .tuple(...(name === 'then' ? thenDo : elseDo).map(outcome))
        .map((outcomes) => ({ kind: 'ok', branch: name, outcomes }));
    const output = fc.oneof(
      { weight: 6, arbitrary: done('then') },
      { weight: comparisons.length, arbitrary: done('else') },
      { weight: 2, arbitrary: fc.constant<TransactionOutput>({ kind: 'unknown' }) },
      fc.constant<TransactionOutput>({ kind: 'refused' }),
    );
    return output.map((came) => ({ input: { comparisons, thenDo, elseDo }, output: came }));
  });
  const record = fc
    .tuple(fc.integer({ min: 0, max: 12 }), fc.integer({ min: 0, max: 6 }), call)
    .map(([invoked, length, each]) => at(invoked, invoked + length, each));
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
  const planned = Array.from({ length: operations }, (_, place) => {
    const client = place % clients;
    const invoked = (freeAt[client] as number) + randomBetween(random, 0, 3);
    const completed = invoked + randomBetween(random, 1, 12);
    freeAt[client] = completed + 1;
    const isUnknown = chance(unknownEvery);
    const last = isUnknown && chance(2) ? completed + 100 : completed;
    const effectAt = isUnknown && chance(2) ? Number.POSITIVE_INFINITY : randomBetween(random, invoked, last);
    return { client, invoked, completed, effectAt, isUnknown, input: randomInput(random, names, place) };
  });
  const store = new PlainStore();
  return planned
    .sort((one, other) => (one.effectAt < other.effectAt ? -1 : 1))
    .map(({ client, invoked, completed, effectAt, isUnknown, input }): HistoryRecord => {
      const came = effectAt === Number.POSITIVE_INFINITY ? undefined : store.do(input);
      if (isUnknown || came === undefined) {
        return { client, invoked, completed: Number.POSITIVE_INFINITY, input, output: { kind: 'unknown' } };
      }
      return { client, invoked, completed, input, output: came };
    })
    .sort((one, other) => one.invoked - other.invoked);
}

function randomInput(random: Random, names: readonly string[], place: number): TransactionInput {
  const from = randomBetween(random, 0, names.length - 1);
  const to = (from + randomBetween(random, 1, names.length - 1)) % names.length;
  const [one, other] = [names[from] as string, names[to] as string];
  const die = randomBetween(random, 1, 10);
  const plain = { comparisons: [], elseDo: [] };
  if (die <= 2) return { ...plain, thenDo: names.map(get) };
  if (die === 3) return { ...plain, thenDo: [get(one)] };
  if (die === 4) return { ...plain, thenDo: [put(one, `${place}`)] };
  const by = randomBetween(random, 1, 3);
  if (die <= 7) return { ...plain, thenDo: [add(one, -by), add(other, by)] };
  return { comparisons: [{ key: one, isAtLeast: by }], thenDo: [add(one, -by), add(other, by)], elseDo: [get(one)] };
}
