/** The options of transactions and of their operations: their descriptions, and the types derived from them. */
import {
  checkedOptions,
  deadlineOptions,
  ignoredBy,
  type KnownOptions,
  knownOptions,
  type OptionsOf,
  oneOf,
  optionKinds,
} from '../../base/index.js';
import {
  checkOneCondition,
  comparisonSigns,
  readLevelOptions,
  singleKeyOptions,
  unusedInComparisons,
} from '../core/index.js';
import { calling, conditions, expiring, keeping, millisecondsOf } from './options.js';

const { number, text, bucketValue, unused } = optionKinds;

const running = {
  ...calling,
  /** Makes the transaction idempotent: it takes effect once however often, and by whichever client, it is sent with this id. */
  requestId: text,
};

const requirement = {
  /** Compared with the key's revision. A missing key has revision 0. */
  revision: number,
  value: bucketValue,
  number,
  /** The comparison operator. Default: `=`. */
  is: oneOf(comparisonSigns),
};

const writing = { ...conditions, ...expiring, ...keeping };

export type TransactionCallOptions = OptionsOf<typeof running>;

/** A comparison on one key, with exactly one of `revision`, `value` and `number`. */
export type Requirement<Value> = OptionsOf<typeof requirement, never, Value>;

/**
 * At most one condition may be given. If it does not hold, the transaction rejects with CONFLICT and changes nothing.
 */
export type TransactionWriteOptions<Value> = OptionsOf<typeof writing, never, Value>;

/** The options of `delete` and `touch` in a transaction. */
export type TransactionConditions<Value> = OptionsOf<typeof conditions, never, Value>;

export const ignoredByGet = [...deadlineOptions, ...readLevelOptions, 'ttl'];

export const knownInTransactions = {
  run: knownOptions(running),
  transact: knownOptions({ ...running, ...ignoredBy('store.transact', [...readLevelOptions, 'ttl']) }),
  when: knownOptions({ ...unusedInComparisons, key: unused, ...requirement }),
  /** For `put`, `incr` and `append`. */
  write: knownOptions({ ...singleKeyOptions, ...writing }),
  /** For `delete` and `touch`. */
  conditions: knownOptions({
    ...singleKeyOptions,
    ...ignoredBy('delete and touch in a transaction', ['ttl']),
    ...conditions,
  }),
} satisfies Record<string, KnownOptions>;

/** The fields of an operation in a client's request. */
export type WriteFields = {
  readonly ttlMs?: number | undefined;
  readonly keepTtl?: true | undefined;
  readonly ifAbsent?: true | undefined;
  readonly ifRevision?: number | undefined;
  readonly ifValue?: Buffer | undefined;
};

/** Throws BAD_REQUEST for an option that `known` lacks, and for several conditions. */
export function writeFieldsOf<Value>(
  options: TransactionWriteOptions<Value>,
  known: KnownOptions,
  encode: (value: Value) => Buffer,
): WriteFields {
  const given = checkedOptions(options, known);
  checkOneCondition(given);
  const { ttl, keepTtl, ifAbsent, ifRevision, ifValue } = given;
  return {
    ...(ttl !== undefined && known === knownInTransactions.write && { ttlMs: millisecondsOf(ttl) }),
    ...(keepTtl === true && { keepTtl }),
    ...(ifAbsent === true && { ifAbsent }),
    ...(ifRevision !== undefined && { ifRevision }),
    ...(ifValue !== undefined && { ifValue: encode(ifValue as Value) }),
  };
}
