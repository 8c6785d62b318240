/**
 * The messages of transactions and their two-phase commit (docs/internals/protocol.md, "Transactions"), and the lock
 * and decision records that shards store. `home` is a key in the primary shard, which decides the transaction. Decoders
 * throw BAD_REQUEST for malformed input. Decoded bytes are views of the input.
 */

import { areBytesEqual, type BucketId, bytesToMapKey, concatLists, emptyBytes } from '../../base/index.js';
import {
  type Decision,
  type KeyLock,
  type KeyName,
  StepKind,
  TransactionStatus,
  type TransactionStep,
  type TransactionStepResponse,
  typedMessages,
} from '../proto/index.js';
import { decode, encode } from './codecs/message-codec.js';
import { codeNumber } from './codes.js';

export {
  Branch,
  ComparedPart,
  ComparisonOperator,
  type Decision,
  type KeyLock,
  type KeyName,
  type KeyPlan,
  type OperationOutcome,
  type StepComparison,
  StepKind,
  type TransactionOperation,
  TransactionStatus,
  type TransactionStep,
  type TransactionStepResponse,
} from '../proto/index.js';

/** A key with its bucket, as one string. */
export const keyIdOf = ({ bucketId, key }: KeyName): string => `${bucketId} ${bytesToMapKey(key)}`;

export const isSameKey = (left: KeyName, right: KeyName): boolean =>
  left.bucketId === right.bucketId && areBytesEqual(left.key, right.key);

export const encodeKeyLock = (lock: KeyLock): Buffer => encode(typedMessages.KeyLock, lock);
export const decodeKeyLock = (payload: Buffer): KeyLock =>
  decode(typedMessages.KeyLock, payload, 'malformed transaction lock');

export const encodeDecision = (decision: Decision): Buffer => encode(typedMessages.Decision, decision);
export const decodeDecision = (payload: Buffer): Decision =>
  decode(typedMessages.Decision, payload, 'malformed transaction outcome');

/** A *claim* is a recorded outcome that only says in which ordered bucket the request is decided. It has this code. */
export const claimCode = codeNumber('WRONG_SHARD');

export const isClaim = ({ status, outcomes }: TransactionStepResponse): boolean =>
  status === TransactionStatus.Impossible && outcomes[0]?.code === claimCode;

const notUniqueCode = codeNumber('NOT_UNIQUE');

/** A shard has refused a write that has had no uniqueness check. The coordinator's refusal of a duplicate has a message. */
export const isCheckMissing = ({ status, outcomes }: TransactionStepResponse): boolean =>
  status === TransactionStatus.Impossible && outcomes[0]?.code === notUniqueCode && outcomes[0].value.length === 0;

/** The limit on the buckets of an anchor, which no transaction reaches. */
export const maxAnchorBuckets = 1024;

export function encodeBucketIds(bucketIds: readonly BucketId[]): Buffer {
  const bytes = Buffer.allocUnsafe(2 * bucketIds.length);
  for (const [index, bucketId] of bucketIds.entries()) bytes.writeUInt16BE(bucketId, 2 * index);
  return bytes;
}

export const bucketIdsIn = (bytes: Buffer = emptyBytes): BucketId[] =>
  Array.from({ length: bytes.length >> 1 }, (_, index) => bytes.readUInt16BE(2 * index) as BucketId);

/** The keys that a step touches in its own shard, possibly with duplicates. */
export const keysOfStep = ({ kind, keys, comparisons, thenDo, elseDo }: TransactionStep): readonly KeyName[] =>
  // In a `Decide` step, `keys` belong to other shards.
  kind === StepKind.Finish ? keys : concatLists(comparisons, concatLists(thenDo, elseDo));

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
