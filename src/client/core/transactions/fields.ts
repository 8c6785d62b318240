/** The fields of a transaction request. Both clients check a request against these descriptions, and its types come from them. */
import {
  anObject,
  checkedOptions,
  deadlineOptions,
  described,
  ignoredBy,
  isRecord,
  isRingraftError,
  kindsOfAll,
  knownOptions,
  type OptionDescription,
  type OptionsOf,
  oneOf,
  optionKind,
  optionKinds,
  orNull,
  RingraftError,
  refused,
} from '../../../base/index.js';

/** The maximum number of comparisons, and of operations in each branch. */
export const maxTransactionSteps = 128;

export const comparisonSigns = ['=', '!=', '<', '<=', '>', '>='] as const;

const { flag, text, textOrBytes, anything, unused } = optionKinds;

const wholeNumber = (is: string, min: number) =>
  optionKind<number>(is, (value) => Number.isSafeInteger(value) && (value as number) >= min);
const revision = wholeNumber('a non-negative integer', 0);
const amount = wholeNumber('an integer between -2^53 and 2^53', Number.MIN_SAFE_INTEGER);
const list = optionKind<readonly unknown[]>('a list', Array.isArray);

const keyFields = {
  /** The bucket of the key. Default: the bucket of the transaction. */
  bucket: text,
  key: textOrBytes,
};

export const comparisonFields = {
  ...keyFields,
  /** The comparison operator. Default: `=`. */
  is: oneOf(comparisonSigns),
  /** Compared with the key's revision. A missing key has revision 0. */
  revision,
  /** Compared with the key's value, bytewise. */
  value: textOrBytes,
  /** Compared with the key's value as an integer in decimal text. */
  number: amount,
};

/**
 * At most one per write. If it fails in the branch that is taken, the transaction fails with CONFLICT and changes
 * nothing.
 */
const conditions = { ifAbsent: orNull(flag), ifRevision: revision, ifValue: textOrBytes };
const written = { ...keyFields, ...conditions, ttlMs: wholeNumber('a positive integer (milliseconds)', 1) };
const modified = { ...written, keepTtl: orNull(flag) };

/** The fields of each operation besides `op`. */
export const operationFields = {
  get: keyFields,
  put: { ...modified, value: textOrBytes },
  delete: { ...keyFields, ...conditions },
  incr: { ...modified, by: orNull(amount) },
  append: { ...modified, value: textOrBytes },
  touch: written,
};

export const receiptFields = { ...keyFields, value: textOrBytes };

export const requestFields = { if: list, do: list, else: list, receipt: anObject<object>() };

/** The type of a described part of a request, in which the fields `Needed` are required. */
export type FieldsOfPart<Description, Needed extends keyof Description> = Omit<OptionsOf<Description>, Needed> & {
  readonly [Name in Needed]: NonNullable<OptionsOf<Description>[Name]>;
};

/** A transaction is always linearizable, which satisfies each of these options. */
export const readLevelOptions = ['consistency', 'readQuorum', 'maxStaleness', 'maxStalenessMs', 'available'];

const unsupported = refused('is not supported inside a transaction');

/** The options that a program may leave in when it moves a single-key call into a transaction. */
export const singleKeyOptions: OptionDescription = {
  ...kindsOfAll(['lease', 'leaseRevision', 'field'], unsupported),
  purge: { ...unsupported, accepts: (value) => value === false },
  requestId: refused('must be set on the transaction, not on one of its operations'),
  ...ignoredBy('an operation of a transaction', [...deadlineOptions, ...readLevelOptions]),
};

/** The fields of results. A program may build a comparison or an operation from the result of an earlier call. */
const resultFields = ignoredBy('a transaction', [
  'found',
  'bytes',
  'place',
  'type',
  'expiresAtMs',
  'consistency',
  'maybeStale',
  'stalenessMs',
  'overlap',
]);

export const unusedInComparisons: OptionDescription = {
  ...resultFields,
  op: {
    ...refused('is not the comparison operator: use `is`'),
    accepts: (value) => value === '=' || value === 'del' || Object.hasOwn(operationFields, String(value)),
  },
};

const fields = (description: OptionDescription) => knownOptions(description, 'field');

const knownRequest = fields({
  ...Object.fromEntries([['then', refused('is not a field of a transaction: use `do`')]]),
  requestId: refused('must be in the options, not in the request'),
  ...ignoredBy('a transaction, unless it is in the options', ['timeoutMs']),
  ...requestFields,
});
const knownComparison = fields({ ...unusedInComparisons, ...comparisonFields });
const knownReceipt = fields(receiptFields);
const knownOperations = new Map(
  Object.entries(operationFields).map(([op, description]) => [
    op,
    fields({
      ...singleKeyOptions,
      ...resultFields,
      ...ignoredBy('an operation of a transaction; use ifRevision for a condition', ['revision']),
      // A program may read or delete keys with the objects that wrote them. The `value` of an `incr` is a mistake for `by`.
      ...ignoredBy(`${op} in a transaction`, op === 'incr' ? [] : ['value', 'by', 'ttlMs']),
      ...(op === 'get' && { value: unused }),
      op: anything,
      ...description,
    }),
  ]),
);

type Part = Readonly<Record<string, unknown>>;

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

function checkGiven(part: Part, field: string): void {
  if (part[field] === undefined) throw new RingraftError('BAD_REQUEST', `${field} is required`, { fields: { field } });
}

function checkComparison(part: Part): void {
  const { is = '=', revision, value, number } = part;
  if (!comparisonFields.is.accepts(is))
    throw badRequest(`the comparison operator must be one of ${comparisonSigns.join(' ')}`);
  checkedOptions(part, knownComparison);
  const given = Number(revision !== undefined) + Number(value !== undefined) + Number(number !== undefined);
  if (given !== 1) throw badRequest('a comparison requires exactly one of revision, value and number');
}

function checkOperation(part: Part): void {
  const { op, ifAbsent, ifRevision, ifValue } = part;
  const known = knownOperations.get(op as string);
  if (known === undefined) {
    throw badRequest(`op must be one of ${[...knownOperations.keys()].join(', ')}, not ${described(op)}`);
  }
  // Unless it came with the result of an earlier call, a `revision` is meant as a condition, and must not be ignored.
  const isFromResult = (): boolean => Object.keys(resultFields).some((field) => field in part);
  if (op !== 'get' && part.revision !== undefined && ifRevision === undefined && !isFromResult()) {
    throw new RingraftError('BAD_REQUEST', 'revision is not a condition: use ifRevision', {
      fields: { field: 'revision' },
    });
  }
  checkedOptions(part, known);
  if (op === 'put' || op === 'append') checkGiven(part, 'value');
  checkOneCondition({ ifAbsent, ifRevision, ifValue });
}

/** Throws BAD_REQUEST for a write with several conditions. */
export function checkOneCondition({
  ifAbsent,
  ifRevision,
  ifValue,
}: { readonly [Name in keyof typeof conditions]?: unknown }): void {
  const given = Number(ifAbsent === true) + Number(ifRevision !== undefined) + Number(ifValue !== undefined);
  if (given > 1) throw badRequest('at most one of ifAbsent, ifRevision and ifValue may be given');
}

function checkReceipt(part: Part): void {
  checkedOptions(part, knownReceipt);
  checkGiven(part, 'value');
}

/** Runs `check`, and prefixes its error with the part of the request that is wrong. */
function checkPart(part: unknown, check: (part: Part) => void, noun: string, number?: number): void {
  try {
    if (!isRecord(part)) throw badRequest(`must be an object, not ${described(part)}`);
    check(part);
    checkGiven(part, 'key');
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    const where = number === undefined ? noun : `${noun} ${number}`;
    throw new RingraftError(error.code, `${where}: ${error.message}`, { fields: error.fields });
  }
}

const lists = [
  { name: 'if', noun: 'comparison', check: checkComparison },
  { name: 'do', noun: 'operation', check: checkOperation },
  { name: 'else', noun: 'else operation', check: checkOperation },
] as const;

/** Throws BAD_REQUEST for the first field that is unknown, mistyped or missing, and TOO_LARGE for a list that is too long. */
export function checkTransaction(request: OptionsOf<typeof requestFields>, requestId: string | undefined): void {
  checkedOptions(request, knownRequest);
  for (const { name, noun, check } of lists) {
    const parts = request[name] ?? [];
    if (parts.length > maxTransactionSteps) {
      const message = `a transaction can have at most ${maxTransactionSteps} ${noun}s, not ${parts.length}`;
      throw new RingraftError('TOO_LARGE', message);
    }
    for (let at = 0; at < parts.length; at++) checkPart(parts[at], check, noun, at + 1);
  }
  if (request.receipt === undefined) return;
  checkPart(request.receipt, checkReceipt, 'receipt');
  if (requestId === undefined) throw badRequest('a transaction with a receipt requires a requestId');
  if (request.else?.length) throw badRequest('a transaction with a receipt cannot have an "else" branch');
}
