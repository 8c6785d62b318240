/**
 * The history that the linearizability checker reads: one record per client operation, with its input and output.
 *
 * 1. `invoked` and `completed` come from one clock that all clients share, and only their order matters. One operation
 *    precedes another if it completed strictly before the other was invoked. Equal timestamps count as concurrent, so a
 *    coarse clock never makes a correct history look wrong.
 * 2. `completed` is `Infinity` if and only if the output is `unknown`. Such an operation may take effect at any later
 *    time, or never.
 * 3. A history omits operations that definitely did not happen (`happened: no`). It includes a refused
 *    compare-and-swap, because that read the value.
 */
import { assert } from '../../base/index.js';
import type { TransactionRecord } from './transaction.js';

/** A request on one key. `null` stands for an absent value. */
export type OperationInput =
  | { readonly op: 'get' }
  | { readonly op: 'put'; readonly value: string }
  | { readonly op: 'delete' }
  | { readonly op: 'cas'; readonly expected: string | null; readonly value: string };

/**
 * The response.
 * - `ok`: the operation took effect. `value` is what a get read, and `found` is whether a get or a delete found a
 *   value. Either may be omitted if it is not known.
 * - `refused`: a compare-and-swap found an unexpected value. `value` is that value, if known.
 * - `unknown`: the operation may have happened, may happen later, or may never happen.
 */
export type OperationOutput =
  | { readonly kind: 'ok'; readonly value?: string | null; readonly found?: boolean }
  | { readonly kind: 'refused'; readonly value?: string | null }
  | { readonly kind: 'unknown' };

export type OperationRecord = {
  readonly client: number;
  readonly invoked: number;
  readonly completed: number;
  readonly key: string;
  readonly input: OperationInput;
  readonly output: OperationOutput;
};

/** A single-key operation or a transaction. */
export type HistoryRecord = OperationRecord | TransactionRecord;

export type OperationHistory<Recorded extends HistoryRecord = OperationRecord> = readonly Recorded[];

export const isTransaction = (record: HistoryRecord): record is TransactionRecord => !('key' in record);

/**
 * Asserts the invariants above. A history that breaks them was recorded wrongly, and a verdict on it would be
 * meaningless.
 */
export function assertRecord(record: HistoryRecord): void {
  const problem = validateRecord(record);
  assert(problem === undefined, () => `${problem}: ${JSON.stringify(record)}`);
}

type Fields = Readonly<Record<string, unknown>>;

export const isObject = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
const isValue = (value: unknown): boolean => value === null || typeof value === 'string';
const isDefined = (value: unknown): boolean => value !== undefined;

/** Validates an untrusted record. Returns what is wrong with it, or undefined if it is valid. */
export function validateRecord({ client, invoked, completed, key, input, output }: Fields): string | undefined {
  if (!Number.isInteger(client)) return 'client is not a whole number';
  if (!Number.isFinite(invoked)) return 'invoked is not a number';
  if (typeof completed !== 'number' || !(completed >= (invoked as number))) return 'completed is not after invoked';
  const isSingleKey = key !== undefined || !isObject(input) || input.comparisons === undefined;
  if (isSingleKey && typeof key !== 'string') return 'key is not a string';
  if (!isObject(input)) return 'input is not an object';
  if (!isObject(output)) return 'output is not an object';
  const isInfinite = completed === Number.POSITIVE_INFINITY;
  if (isInfinite !== (output.kind === 'unknown')) return 'completed is endless exactly when the outcome is unknown';
  return isSingleKey ? (validateInput(input) ?? validateOutput(input, output)) : validateTransaction(input, output);
}

function validateInput({ op, value, expected }: Fields): string | undefined {
  if (op === 'get' || op === 'delete') return undefined;
  if (op !== 'put' && op !== 'cas') return `input.op is ${JSON.stringify(op)}`;
  if (typeof value !== 'string') return 'input.value is not a string';
  if (op === 'cas' && !isValue(expected)) return 'input.expected is neither a string nor null';
  return undefined;
}

function validateOutput({ op }: Fields, { kind, value, found }: Fields): string | undefined {
  if (kind !== 'ok' && kind !== 'refused' && kind !== 'unknown') return `output.kind is ${JSON.stringify(kind)}`;
  if (kind === 'refused' && op !== 'cas') return `a ${op} is never refused`;
  if (isDefined(value) && !isValue(value)) return 'output.value is neither a string nor null';
  if (isDefined(found) && typeof found !== 'boolean') return 'output.found is not a boolean';
  const mayHaveValue = (kind === 'ok' && op === 'get') || kind === 'refused';
  if (isDefined(value) && !mayHaveValue) return `output.value of a ${op} that is ${kind} says nothing`;
  if (isDefined(found) && (kind !== 'ok' || (op !== 'get' && op !== 'delete'))) {
    return `output.found of a ${op} that is ${kind} says nothing`;
  }
  return undefined;
}

const isComparison = (fields: unknown): boolean => {
  if (!isObject(fields) || typeof fields.key !== 'string') return false;
  const { is, isNot, isAtLeast, isAtMost } = fields;
  return isValue(is) || isValue(isNot) || Number.isSafeInteger(isAtLeast) || Number.isSafeInteger(isAtMost);
};

const isOperation = (fields: unknown): boolean => {
  if (!isObject(fields) || typeof fields.key !== 'string') return false;
  const { op, value, by } = fields;
  if (op === 'put') return typeof value === 'string';
  return op === 'increment' ? Number.isSafeInteger(by) : op === 'get' || op === 'delete';
};

const isOutcome = (fields: unknown): boolean =>
  isObject(fields) &&
  (fields.value === undefined || isValue(fields.value)) &&
  (fields.found === undefined || typeof fields.found === 'boolean');

const isListOf = (isElement: (fields: unknown) => boolean, list: unknown): list is readonly Fields[] =>
  Array.isArray(list) && list.every(isElement);

function writesTwice(operations: readonly Fields[]): boolean {
  const written = operations.filter(({ op }) => op !== 'get').map(({ key }) => key);
  return new Set(written).size < written.length;
}

/** Returns what is wrong with the record of a transaction, or undefined if it is valid. */
function validateTransaction(input: Fields, { kind, branch, outcomes }: Fields): string | undefined {
  const { comparisons, thenDo, elseDo } = input;
  if (!isListOf(isComparison, comparisons)) return 'input.comparisons is not a list of comparisons';
  for (const [name, operations] of Object.entries({ thenDo, elseDo })) {
    if (!isListOf(isOperation, operations)) return `input.${name} is not a list of operations`;
    if (writesTwice(operations)) return `input.${name} writes a key twice`;
  }
  if (kind === 'unknown' || kind === 'refused') return undefined;
  if (kind !== 'ok') return `output.kind is ${JSON.stringify(kind)}`;
  if (branch !== 'then' && branch !== 'else') return `output.branch is ${JSON.stringify(branch)}`;
  const { length } = (branch === 'then' ? thenDo : elseDo) as readonly Fields[];
  const isComplete = isListOf(isOutcome, outcomes) && outcomes.length === length;
  return isComplete ? undefined : `output.outcomes is not one outcome for each operation of the branch`;
}
