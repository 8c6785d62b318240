/** The options of transactions and of their operations: their descriptions, and the types derived from them. */
import {
  checkedOptions,
  type KnownOptions,
  knownOptions,
  type OptionDescription,
  type OptionsOf,
  oneOf,
  optionKinds,
  refused,
} from '../../base/index.js';
import { checkOneCondition, comparisonSigns } from '../direct/index.js';
import { calling, conditions, expiring, keeping, millisecondsOf } from './options.js';

const { number, text, bucketValue } = optionKinds;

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

const unsupported = refused('is not supported inside a transaction');
const ofWhole = refused('is an option of the whole transaction');

/**
 * Refuses, with a specific message, the single-key options that a program may leave in when it moves a call into a
 * transaction.
 */
const ofOperation = (description: OptionDescription): KnownOptions =>
  knownOptions({
    ...{ lease: unsupported, purge: unsupported, field: unsupported },
    ...{ timeout: ofWhole, signal: ofWhole, requestId: ofWhole },
    ...description,
  });

export const knownInTransactions = {
  /** For `run` and `store.transact`. */
  run: knownOptions(running),
  when: knownOptions(requirement),
  /** For `put`, `incr` and `append`. */
  write: ofOperation(writing),
  /** For `delete` and `touch`. */
  conditions: ofOperation(conditions),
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
    ...(ttl !== undefined && { ttlMs: millisecondsOf(ttl) }),
    ...(keepTtl === true && { keepTtl }),
    ...(ifAbsent === true && { ifAbsent }),
    ...(ifRevision !== undefined && { ifRevision }),
    ...(ifValue !== undefined && { ifValue: encode(ifValue as Value) }),
  };
}
