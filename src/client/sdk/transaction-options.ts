/** The options of transactions and of their operations: their descriptions, and the types derived from them. */

import {
  checkedOptions,
  deadlineOptionNames,
  type KnownOptions,
  knownOptions,
  type OptionsOf,
  oneOf,
  optionKinds,
  optionsIgnoredBy,
  refusedOption,
} from '../../base/index.js';
import {
  checkOneCondition,
  comparisonOperators,
  ignoredComparisonFields,
  readLevelOptions,
  sdkWriteFlagKinds,
  singleKeyOptions,
} from '../../protocol/calls/index.js';
import { type OptionValues, writeFlagOptions } from '../../protocol/operations/index.js';
import { callOptionKinds, conditionOptionKinds, millisecondsOf, ttlOptionKinds } from './options.js';

const { number, text, bucketValue, unused } = optionKinds;

const runOptionKinds = {
  ...callOptionKinds,
  /** Makes the transaction idempotent: it takes effect once however often, and by whichever client, it is sent with this id. */
  requestId: text,
};

const requirementKinds = {
  /** Compared with the key's revision. A missing key has revision 0. */
  revision: number,
  value: bucketValue,
  number,
  /** The comparison operator. Default: `=`. */
  is: oneOf(comparisonOperators),
};

/** The client refuses a flag that the operation does not take. */
const writeFlagKinds = sdkWriteFlagKinds('put');
const writeOptionKinds = Object.assign({}, conditionOptionKinds, ttlOptionKinds, writeFlagKinds);

export type TransactionCallOptions = OptionsOf<typeof runOptionKinds>;

/** A comparison on one key, with exactly one of `revision`, `value` and `number`. */
export type Requirement<Value> = OptionsOf<typeof requirementKinds, never, Value>;

/**
 * At most one condition may be given. If it does not hold, the transaction rejects with CONFLICT and changes nothing.
 */
export type TransactionWriteOptions<Value> = OptionsOf<typeof writeOptionKinds, never, Value>;

/** The options of `delete` and `touch` in a transaction. */
export type TransactionConditions<Value> = OptionsOf<typeof conditionOptionKinds, never, Value>;

export const optionsIgnoredByGet = [...deadlineOptionNames, ...readLevelOptions, 'ttl'];

export const acceptedTransactionOptions = {
  run: knownOptions(runOptionKinds),
  transact: knownOptions({
    ...runOptionKinds,
    ...optionsIgnoredBy('store.transact', readLevelOptions),
    ttl: refusedOption('must be set on each write, as in t.put(bucket, key, value, { ttl })'),
  }),
  when: knownOptions({ ...ignoredComparisonFields, key: unused, ...requirementKinds }),
  /** For `put`, `incr` and `append`. */
  write: knownOptions({ ...singleKeyOptions, ...writeOptionKinds }),
  /** For `delete` and `touch`. */
  conditions: knownOptions({
    ...singleKeyOptions,
    ...optionsIgnoredBy('delete and touch in a transaction', ['ttl']),
    ...conditionOptionKinds,
  }),
} satisfies Record<string, KnownOptions>;

type WriteFlagFields = { readonly [Name in keyof typeof writeFlagKinds]?: true | undefined };

/** The write flags that are set among the options. */
export function writeFlagFieldsOf(options: OptionValues): WriteFlagFields {
  const fields: Record<string, true> = {};
  for (const { name } of writeFlagOptions) if (options[name] === true) fields[name] = true;
  return fields;
}

/** The fields of an operation in a client's request. */
export type WriteFields = WriteFlagFields & {
  readonly ttlMs?: number | undefined;
  readonly ifAbsent?: true | undefined;
  readonly ifRevision?: number | undefined;
  readonly ifValue?: Buffer | undefined;
};

/** Throws BAD_REQUEST for an option that `accepted` lacks, and for several conditions. */
export function writeFieldsOf<Value>(
  options: TransactionWriteOptions<Value>,
  accepted: KnownOptions,
  encode: (value: Value) => Buffer,
): WriteFields {
  const validOptions = checkedOptions(options, accepted);
  checkOneCondition(validOptions);
  const { ttl, ifAbsent, ifRevision, ifValue } = validOptions;
  return {
    ...(ttl !== undefined && accepted === acceptedTransactionOptions.write && { ttlMs: millisecondsOf(ttl) }),
    ...writeFlagFieldsOf(validOptions),
    ...(ifAbsent === true && { ifAbsent }),
    ...(ifRevision !== undefined && { ifRevision }),
    ...(ifValue !== undefined && { ifValue: encode(ifValue as Value) }),
  };
}
