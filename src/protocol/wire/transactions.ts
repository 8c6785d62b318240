/**
 * The messages of transactions and their two-phase commit (docs/internals/protocol.md, "Transactions"), and the lock
 * and decision records that shards store. `home` is a key in the primary shard, which decides the transaction. Decoders
 * throw BAD_REQUEST for malformed input. Decoded bytes are views of the input.
 */

import { areBytesEqual, type BucketId, bytesToMapKey } from '../../base/index.js';
import { messages } from '../proto/index.js';
import { decode, encode, typedCodec } from './codecs/message-codec.js';
import type { OperationKind } from './operations.js';
import type { WriteFlags } from './write-flags.js';

/** The numbers are on the wire and on disk: never change them. */
export const StepKind = { Transact: 1, Prepare: 2, Decide: 3, Finish: 4, Abort: 5, Forget: 6 } as const;
export type StepKind = (typeof StepKind)[keyof typeof StepKind];

/** `None`: the attempt was aborted. */
export const Branch = { None: 0, Then: 1, Else: 2 } as const;
export type Branch = (typeof Branch)[keyof typeof Branch];

export const ComparedPart = { Revision: 1, Value: 2, Number: 3, LastRevision: 4 } as const;
export type ComparedPart = (typeof ComparedPart)[keyof typeof ComparedPart];

export const ComparisonOperator = {
  Equal: 1,
  NotEqual: 2,
  Less: 3,
  AtMost: 4,
  Greater: 5,
  AtLeast: 6,
} as const;
export type ComparisonOperator = (typeof ComparisonOperator)[keyof typeof ComparisonOperator];

export const TransactionStatus = { Done: 1, Prepared: 2, Blocked: 3, Aborted: 4, Impossible: 5, Outdated: 6 } as const;
export type TransactionStatus = (typeof TransactionStatus)[keyof typeof TransactionStatus];

export type KeyName = { readonly bucketId: BucketId; readonly key: Buffer };

/** A key with its bucket, as one string. */
export const keyIdOf = ({ bucketId, key }: KeyName): string => `${bucketId} ${bytesToMapKey(key)}`;

export const isSameKey = (left: KeyName, right: KeyName): boolean =>
  left.bucketId === right.bucketId && areBytesEqual(left.key, right.key);

export type StepComparison = KeyName & {
  readonly part: ComparedPart;
  readonly operator: ComparisonOperator;
  /** 0: the key does not exist. */
  readonly revision: number;
  /** The value to compare with; a number is decimal text. */
  readonly value: Buffer;
  /** A precondition: if it fails, neither branch is executed. */
  readonly isNeeded?: boolean;
};

export type TransactionOperation = KeyName & {
  readonly kind: OperationKind;
  readonly value: Buffer;
  readonly ttlMs: number;
  /** The operation's index in its branch, in the caller's order. */
  readonly place: number;
  /** The leader fills in the maximum size of the value and the number of versions to keep. */
  readonly maxValueBytes: number;
  readonly maxVersions: number;
  /**
   * The coordinator has checked that no other key has any of this key's unique values. The check stays valid as long as
   * the transaction's preconditions (`isNeeded`) hold.
   */
  readonly isUnique?: boolean;
  /**
   * The indexes that `isUnique` covers; see `encodeIndexIds`. Empty: the coordinator does not list them, as in release
   * 0.2.
   */
  readonly checkedIndexes?: Buffer;
} & Readonly<WriteFlags>;

/** The result of one operation of a transaction. */
export type OperationOutcome = {
  readonly place: number;
  /** The number of the error that prevents the operation; 0: it can be executed. */
  readonly code: number;
  readonly found: boolean;
  readonly value: Buffer;
  /** 0 if a shard other than the primary executes the write. */
  readonly revision: number;
  readonly expiresAtMs: number;
  /** The result of an increment, or the length of the value after an append. */
  readonly number?: number;
};

/** One step of a transaction. Which fields apply depends on `kind`: see src/protocol/proto/kv.proto. */
export type TransactionStep = {
  readonly kind: StepKind;
  readonly attempt: Buffer;
  readonly home: KeyName | null;
  readonly comparisons: readonly StepComparison[];
  readonly thenDo: readonly TransactionOperation[];
  readonly elseDo: readonly TransactionOperation[];
  readonly requestClient: Buffer;
  readonly requestSequence: number;
  readonly notAfterMs: number;
  readonly othersHold: boolean;
  readonly othersThen: readonly OperationOutcome[];
  readonly othersElse: readonly OperationOutcome[];
  readonly keys: readonly KeyName[];
  readonly branch: Branch;
  readonly attempts: readonly Buffer[];
  readonly maxJsonBytes: number;
  readonly thenDigest?: Buffer;
  readonly elseDigest?: Buffer;
};

export type TransactionStepResponse = {
  readonly status: TransactionStatus;
  /** The attempt that the decision belongs to. */
  readonly attempt: Buffer;
  readonly branch: Branch;
  readonly outcomes: readonly OperationOutcome[];
  readonly elseOutcomes: readonly OperationOutcome[];
  readonly holds: boolean;
  readonly timeMs: number;
  readonly expiresAtMs: number;
  /** The digest of `branch` in the step that made the decision. */
  readonly digest?: Buffer;
};

/** The write that a branch will apply to a locked key. */
export type KeyPlan = {
  /** If false, the key is put. */
  readonly isRemoved: boolean;
  readonly value: Buffer;
  readonly expiresAtMs: number;
  readonly maxVersions: number;
};

/** The lock record of a key in a prepared transaction. A branch without a plan leaves the key unchanged. */
export type KeyLock = {
  readonly attempt: Buffer;
  readonly home: KeyName;
  /** When the lock was taken, in the shard's log time. */
  readonly sinceMs: number;
  readonly thenPlan: KeyPlan | null;
  readonly elsePlan: KeyPlan | null;
};

/** The commit record, which the primary shard keeps until every other shard has finished. */
export type Decision = {
  readonly branch: Branch;
  readonly atMs: number;
  /** The transaction's keys in other shards. */
  readonly keys: readonly KeyName[];
  readonly home: KeyName;
};

export const encodeKeyLock = (lock: KeyLock): Buffer => encode(typedCodec<KeyLock>(messages.KeyLock), lock);
export const decodeKeyLock = (payload: Buffer): KeyLock =>
  decode(typedCodec<KeyLock>(messages.KeyLock), payload, 'malformed transaction lock');

export const encodeDecision = (decision: Decision): Buffer => encode(typedCodec<Decision>(messages.Decision), decision);
export const decodeDecision = (payload: Buffer): Decision =>
  decode(typedCodec<Decision>(messages.Decision), payload, 'malformed transaction outcome');

/** The keys that a step touches in its own shard, possibly with duplicates. */
export const keysOfStep = ({ kind, keys, comparisons, thenDo, elseDo }: TransactionStep): readonly KeyName[] =>
  // In a `Decide` step, `keys` belong to other shards.
  kind === StepKind.Finish ? keys : [...comparisons, ...thenDo, ...elseDo];

/** The distinct keys that are compared, read or written, by `keyIdOf`. */
export function distinctKeysById({
  comparisons,
  thenDo,
  elseDo,
}: Pick<TransactionStep, 'comparisons' | 'thenDo' | 'elseDo'>): ReadonlyMap<string, KeyName> {
  const keys = new Map<string, KeyName>();
  for (const keyList of [comparisons, thenDo, elseDo])
    for (const keyName of keyList) keys.set(keyIdOf(keyName), keyName);
  return keys;
}

/**
 * Whether `holds` is true of any key that the step compares, reads or writes. It is on the hot path, so it builds no
 * list.
 */
export const someKeyMatches = (
  { comparisons, thenDo, elseDo }: TransactionStep,
  predicate: (keyName: KeyName) => boolean,
): boolean => comparisons.some(predicate) || thenDo.some(predicate) || elseDo.some(predicate);
