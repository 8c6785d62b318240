/**
 * Transactions as nodes, and whoever coordinates them, speak of them (docs/protocol.md, "Transactions"), and the records that shards keep
 * of them. Decoders throw BAD_REQUEST for bytes that are no such record. Bytes in what they give are views of the input.
 */
import { type BucketId, mapKey } from '../../base/index.js';
import { messages } from '../proto/index.js';
import { codec, decode, encode } from './message-codec.js';
import type { OperationKind } from './operations.js';

/** Numbers are on the wire and on disk: never change them. */
export const StepKind = { Transact: 1, Prepare: 2, Decide: 3, Finish: 4, Abort: 5, Forget: 6 } as const;
export type StepKind = (typeof StepKind)[keyof typeof StepKind];

/** `None`: the attempt was given up. */
export const Branch = { None: 0, Then: 1, Else: 2 } as const;
export type Branch = (typeof Branch)[keyof typeof Branch];

export const ComparedPart = { Revision: 1, Value: 2, Number: 3 } as const;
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

export const attemptBytes = 8;

export type KeyName = { readonly bucketId: BucketId; readonly key: Buffer };

/** A key with its bucket, as one string. */
export const nameOf = ({ bucketId, key }: KeyName): string => `${bucketId} ${mapKey(key)}`;

export type Comparison = KeyName & {
  readonly part: ComparedPart;
  readonly operator: ComparisonOperator;
  /** 0: there is no such key. */
  readonly revision: number;
  /** Of a number as decimal text. */
  readonly value: Buffer;
  /** Where it does not hold neither branch is done. */
  readonly isNeeded?: boolean;
};

export type TransactionOperation = KeyName & {
  readonly kind: OperationKind;
  readonly value: Buffer;
  readonly ttlMs: number;
  /** Which operation of its branch it is, as the caller gave them. */
  readonly place: number;
  /** The leader says what a value may grow to, and how many versions are kept. */
  readonly maxValueBytes: number;
  readonly maxVersions: number;
  /** No other key has any of its values that may exist once, as long as the needed comparisons hold. */
  readonly isUnique?: boolean;
  /** The indexes that `isUnique` speaks for; see `encodeIndexIds`. Empty: the coordinator does not say, as in release 0.2. */
  readonly checkedIndexes?: Buffer;
};

/** What one operation of a transaction came to. */
export type OperationOutcome = {
  readonly place: number;
  /** Why it cannot be done; 0: it can. */
  readonly code: number;
  readonly found: boolean;
  readonly value: Buffer;
  /** 0 where the write is done by a shard that is not home. */
  readonly revision: number;
  readonly expiresAtMs: number;
  /** What an increment comes to, or the bytes a value has after an append. */
  readonly number?: number;
};

/** Which fields have a meaning depends on the kind: see src/protocol/proto/kv.proto. */
export type TransactionStep = {
  readonly kind: StepKind;
  readonly attempt: Buffer;
  readonly home: KeyName | null;
  readonly comparisons: readonly Comparison[];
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
};

export type TransactionAnswer = {
  readonly status: TransactionStatus;
  /** Whose decision it is. */
  readonly attempt: Buffer;
  readonly branch: Branch;
  readonly outcomes: readonly OperationOutcome[];
  readonly elseOutcomes: readonly OperationOutcome[];
  readonly holds: boolean;
  readonly timeMs: number;
  readonly expiresAtMs: number;
};

/** What becomes of a key. */
export type KeyPlan = {
  /** Else it is put. */
  readonly isRemoved: boolean;
  readonly value: Buffer;
  readonly expiresAtMs: number;
  readonly maxVersions: number;
};

/** What a shard keeps of a key that a transaction has locked. Without a plan the key stays as it is. */
export type KeyLock = {
  readonly attempt: Buffer;
  readonly home: KeyName;
  /** Log time of the shard. */
  readonly sinceMs: number;
  readonly thenPlan: KeyPlan | null;
  readonly elsePlan: KeyPlan | null;
};

/** What home keeps until every shard has done its part. */
export type Decision = {
  readonly branch: Branch;
  readonly atMs: number;
  /** Of other shards. */
  readonly keys: readonly KeyName[];
  readonly home: KeyName;
};

export const encodeKeyLock = (lock: KeyLock): Buffer => encode(codec<KeyLock>(messages.KeyLock), lock);
export const decodeKeyLock = (payload: Buffer): KeyLock =>
  decode(codec<KeyLock>(messages.KeyLock), payload, 'not the lock of a key');

export const encodeDecision = (decision: Decision): Buffer => encode(codec<Decision>(messages.Decision), decision);
export const decodeDecision = (payload: Buffer): Decision =>
  decode(codec<Decision>(messages.Decision), payload, 'not the decision of a transaction');

/** Every key that a step is about, in its own shard; some more than once. */
export const keysOfStep = ({ kind, keys, comparisons, thenDo, elseDo }: TransactionStep): readonly KeyName[] =>
  // Of a decision `keys` are those of other shards.
  kind === StepKind.Finish ? keys : [...comparisons, ...thenDo, ...elseDo];

/** Those that are compared, read or written, each once, by `nameOf`. */
export function keysByName({
  comparisons,
  thenDo,
  elseDo,
}: Pick<TransactionStep, 'comparisons' | 'thenDo' | 'elseDo'>): ReadonlyMap<string, KeyName> {
  const keys = new Map<string, KeyName>();
  for (const some of [comparisons, thenDo, elseDo]) for (const name of some) keys.set(nameOf(name), name);
  return keys;
}

/** Whether that is so of any key which a step compares, reads or writes. Hot: no list is made. */
export const isAnyKey = (
  { comparisons, thenDo, elseDo }: TransactionStep,
  holds: (name: KeyName) => boolean,
): boolean => comparisons.some(holds) || thenDo.some(holds) || elseDo.some(holds);
