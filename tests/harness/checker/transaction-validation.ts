/** Validates an untrusted transaction record. The result is what is wrong with it, or undefined if it is valid. */

type Fields = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;
const isValue = (value: unknown): boolean => value === null || typeof value === 'string';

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

export function validateTransaction(input: Fields, { kind, branch, outcomes }: Fields): string | undefined {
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
