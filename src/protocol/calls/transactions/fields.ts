/** The fields of a transaction request. Both clients check a request against these descriptions, and its types come from them. */

import {
  checkedOptions,
  deadlineOptionNames,
  describeAllAs,
  describeValue,
  isRecord,
  isRingraftError,
  knownOptions,
  type OptionDescription,
  type OptionsOf,
  objectOption,
  oneOf,
  optionKind,
  optionKinds,
  optionsIgnoredBy,
  orNull,
  RingraftError,
  refusedOption,
  restricting,
} from '../../../base/index.js';
import type { OperationName } from '../../operations/index.js';
import { clientWriteFlagKinds, type WriteFlagKindsOf } from '../options/request-option-kinds.js';

/** The maximum number of comparisons, and of operations in each branch. */
export const maxItemsPerTransactionList = 128;

export const comparisonOperators = ['=', '!=', '<', '<=', '>', '>='] as const;

const { flag, text, textOrBytes, anything, unused } = optionKinds;

const integerKind = (description: string, min: number) =>
  optionKind<number>(description, (value) => Number.isSafeInteger(value) && (value as number) >= min);
const revision = integerKind('a non-negative integer', 0);
const amount = integerKind('an integer between -2^53 and 2^53', Number.MIN_SAFE_INTEGER);
const list = optionKind<readonly unknown[]>('a list', Array.isArray);

const keyFields = {
  /** The bucket of the key. Default: the bucket of the transaction. */
  bucket: text,
  key: textOrBytes,
};

export const comparisonFields = {
  ...keyFields,
  /** The comparison operator. Default: `=`. */
  is: oneOf(comparisonOperators),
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
const conditionFields = {
  ifAbsent: restricting(flag, 'no condition'),
  ifRevision: restricting(revision, 'no condition'),
  ifValue: restricting(textOrBytes, 'no condition'),
};
const writeFields = { ...keyFields, ...conditionFields, ttlMs: integerKind('a positive integer (milliseconds)', 1) };

/** The fields of a write, its flags, and `argumentFields`. The intersection keeps the comments of the flags. */
const modifyFields = <Name extends OperationName, Argument>(
  name: Name,
  argumentFields: Argument,
): typeof writeFields & WriteFlagKindsOf<Name> & Argument => ({
  ...writeFields,
  ...clientWriteFlagKinds(name),
  ...argumentFields,
});

/** The fields of each operation besides `op`. */
export const operationFields = {
  get: keyFields,
  put: modifyFields('put', { value: textOrBytes }),
  delete: { ...keyFields, ...conditionFields },
  incr: modifyFields('incr', { by: orNull(amount) }),
  append: modifyFields('append', { value: textOrBytes }),
  touch: writeFields,
};

export const receiptFields = { ...keyFields, value: textOrBytes };

export const requestFields = { if: list, do: list, else: list, receipt: objectOption<object>() };

/** The type of a described part of a request, in which the fields `RequiredName` are required. */
export type FieldsOfPart<Description, RequiredName extends keyof Description> = Omit<
  OptionsOf<Description>,
  RequiredName
> & {
  readonly [Name in RequiredName]: NonNullable<OptionsOf<Description>[Name]>;
};

/** A transaction is always linearizable, which satisfies each of these options. */
export const readLevelOptions = ['consistency', 'readQuorum', 'maxStaleness', 'maxStalenessMs', 'available'];

const unsupported = refusedOption('is not supported inside a transaction');

/** The options that a program may leave in when it moves a single-key call into a transaction. */
export const singleKeyOptions: OptionDescription = {
  ...describeAllAs(['lease', 'leaseRevision', 'field'], unsupported),
  purge: { ...unsupported, accepts: (value) => value === false },
  requestId: refusedOption('must be set on the transaction, not on one of its operations'),
  ...optionsIgnoredBy('an operation of a transaction', [...deadlineOptionNames, ...readLevelOptions]),
};

/** The fields of results. A program may build a comparison or an operation from the result of an earlier call. */
const resultFields = optionsIgnoredBy('a transaction', [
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

export const ignoredComparisonFields: OptionDescription = {
  ...resultFields,
  op: {
    ...refusedOption('is not the comparison operator: use `is`'),
    accepts: (value) => value === '=' || value === 'del' || Object.hasOwn(operationFields, String(value)),
  },
};

const fields = (description: OptionDescription) => knownOptions(description, 'field');

const knownRequestFields = fields({
  ...Object.fromEntries([['then', refusedOption('is not a field of a transaction: use `do`')]]),
  requestId: refusedOption('must be in the options, not in the request'),
  ...optionsIgnoredBy('a transaction, unless it is in the options', ['timeoutMs']),
  ...requestFields,
  if: restricting(list, 'no condition'),
});
const knownComparisonFields = fields({ ...ignoredComparisonFields, ...comparisonFields });
const knownReceiptFields = fields(receiptFields);
const knownFieldsByOperation = new Map(
  Object.entries(operationFields).map(([op, description]) => [
    op,
    fields({
      ...singleKeyOptions,
      ...resultFields,
      ...optionsIgnoredBy('an operation of a transaction; use ifRevision for a condition', ['revision']),
      // A program may read or delete keys with the objects that wrote them. The `value` of an `incr` is a mistake for `by`.
      ...optionsIgnoredBy(`${op} in a transaction`, op === 'incr' ? [] : ['value', 'by', 'ttlMs']),
      ...(op === 'get' && { value: unused }),
      op: anything,
      ...description,
    }),
  ]),
);

type RequestPart = Readonly<Record<string, unknown>>;

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

function checkRequired(part: RequestPart, field: string): void {
  if (part[field] === undefined) throw new RingraftError('BAD_REQUEST', `${field} is required`, { fields: { field } });
}

function checkComparison(part: RequestPart): void {
  const { is = '=', revision, value, number } = part;
  if (!comparisonFields.is.accepts(is))
    throw badRequest(`the comparison operator must be one of ${comparisonOperators.join(' ')}`);
  checkedOptions(part, knownComparisonFields);
  const providedCount = Number(revision !== undefined) + Number(value !== undefined) + Number(number !== undefined);
  if (providedCount !== 1) throw badRequest('a comparison requires exactly one of revision, value and number');
}

function checkOperation(part: RequestPart): void {
  const { op, ifAbsent, ifRevision, ifValue } = part;
  const knownFields = knownFieldsByOperation.get(op as string);
  if (knownFields === undefined) {
    throw badRequest(`op must be one of ${[...knownFieldsByOperation.keys()].join(', ')}, not ${describeValue(op)}`);
  }
  // Unless it came with the result of an earlier call, a `revision` is meant as a condition, and must not be ignored.
  const isFromResult = (): boolean => Object.keys(resultFields).some((field) => field in part);
  if (op !== 'get' && part.revision !== undefined && ifRevision === undefined && !isFromResult()) {
    throw new RingraftError('BAD_REQUEST', 'revision is not a condition: use ifRevision', {
      fields: { field: 'revision' },
    });
  }
  checkedOptions(part, knownFields);
  if (op === 'put' || op === 'append') checkRequired(part, 'value');
  checkOneCondition({ ifAbsent, ifRevision, ifValue });
}

/** Throws BAD_REQUEST for a write with several conditions. */
export function checkOneCondition({
  ifAbsent,
  ifRevision,
  ifValue,
}: { readonly [Name in keyof typeof conditionFields]?: unknown }): void {
  const providedCount = Number(ifAbsent === true) + Number(ifRevision !== undefined) + Number(ifValue !== undefined);
  if (providedCount > 1) throw badRequest('at most one of ifAbsent, ifRevision and ifValue may be given');
}

function checkReceipt(part: RequestPart): void {
  checkedOptions(part, knownReceiptFields);
  checkRequired(part, 'value');
}

/** Runs `check`, and prefixes its error with the part of the request that is wrong. */
function checkPart(part: unknown, check: (part: RequestPart) => void, noun: string, ordinal?: number): void {
  try {
    if (!isRecord(part)) throw badRequest(`must be an object, not ${describeValue(part)}`);
    check(part);
    checkRequired(part, 'key');
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    const partLabel = ordinal === undefined ? noun : `${noun} ${ordinal}`;
    throw new RingraftError(error.code, `${partLabel}: ${error.message}`, { fields: error.fields });
  }
}

const requestLists = [
  { name: 'if', noun: 'comparison', check: checkComparison },
  { name: 'do', noun: 'operation', check: checkOperation },
  { name: 'else', noun: 'else operation', check: checkOperation },
] as const;

/** Throws BAD_REQUEST for the first field that is unknown, mistyped or missing, and TOO_LARGE for a list that is too long. */
export function checkTransaction(request: OptionsOf<typeof requestFields>, requestId: string | undefined): void {
  checkedOptions(request, knownRequestFields);
  for (const { name, noun, check } of requestLists) {
    const parts = request[name] ?? [];
    if (parts.length > maxItemsPerTransactionList) {
      const message = `a transaction can have at most ${maxItemsPerTransactionList} ${noun}s, not ${parts.length}`;
      throw new RingraftError('TOO_LARGE', message);
    }
    for (let index = 0; index < parts.length; index++) checkPart(parts[index], check, noun, index + 1);
  }
  if (request.receipt === undefined) return;
  checkPart(request.receipt, checkReceipt, 'receipt');
  if (requestId === undefined) throw badRequest('a transaction with a receipt requires a requestId');
  if (request.else?.length) throw badRequest('a transaction with a receipt cannot have an "else" branch');
}
