/**
 * Converts a transaction request to its wire form. The request must have passed `checkTransaction`.
 */

import { concatLists, distinctItems, emptyBytes, RingraftError, toStoredKey, userKeyOf } from '../../../base/index.js';
import { applyWriteFlags } from '../../operations/index.js';
import {
  ComparedPart,
  ComparisonOperator,
  isSameKey,
  type KeyName,
  keyIdOf,
  type MapBucket,
  OperationKind,
  type OperationOutcome,
  okCode,
  type StepComparison,
  type TransactionOperation,
  type TransactionStep,
} from '../../wire/index.js';
import { keyBytes, toBytes } from '../operation-builder.js';
import type { Key } from '../types.js';
import type {
  ComparisonSign,
  TransactionComparison,
  TransactionReceipt,
  TransactionRequest,
  TransactionWork,
} from './types.js';

/**
 * The position of a `TransactionReceipt` among the outcomes, after those of the operations and of the internal writes
 * for unique indexes.
 */
export const receiptPosition = 2 ** 20;

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

const operators: Readonly<Record<ComparisonSign, ComparisonOperator>> = {
  '=': ComparisonOperator.Equal,
  '!=': ComparisonOperator.NotEqual,
  '<': ComparisonOperator.Less,
  '<=': ComparisonOperator.AtMost,
  '>': ComparisonOperator.Greater,
  '>=': ComparisonOperator.AtLeast,
};

const kinds = {
  get: OperationKind.Get,
  put: OperationKind.Put,
  delete: OperationKind.Delete,
  incr: OperationKind.Increment,
  append: OperationKind.Append,
  touch: OperationKind.Touch,
} as const satisfies Readonly<Record<TransactionWork['op'], OperationKind>>;

/** A transaction whose bucket names are resolved to ids. */
export type ResolvedTransaction = {
  readonly comparisons: readonly StepComparison[];
  readonly thenDo: readonly TransactionOperation[];
  readonly elseDo: readonly TransactionOperation[];
  /** The key that selects the primary shard, which decides the transaction and records its outcome. */
  readonly primaryKey: KeyName;
  /** The transaction is refused if the values that it reads take more bytes in JSON. Absent or 0: no limit. */
  readonly maxJsonBytes?: number;
  /** Set if the outcome is stored under a request id. */
  readonly digests?: Pick<TransactionStep, 'thenDigest' | 'elseDigest'> | undefined;
  /** Stored with the outcome of a caller's request id. See `TransactionStep`. */
  readonly keyScope?: Buffer | undefined;
  /** An extra outcome that the primary shard records with those of the `then` branch. */
  readonly receipt?: OperationOutcome | undefined;
};

/** A write's condition, as an equality test on revision or value. `place` is the write's index in its branch. */
export type WriteCondition = StepComparison & { readonly branch: 'then' | 'else'; readonly place: number };

/** Resolves a bucket name. undefined stands for the bucket of the transaction. */
export type BucketResolver = (name: string | undefined) => MapBucket;

/** Every key that the request names, with its bucket. `bucket` is the bucket of the transaction. */
export const referencedKeys = (
  { if: comparisons = [], do: thenBranch = [], else: elseBranch = [], receipt }: TransactionRequest,
  bucket: string,
): readonly { readonly bucket: string; readonly key: Buffer }[] =>
  [...comparisons, ...thenBranch, ...elseBranch, ...(receipt === undefined ? [] : [receipt])].map((part) => ({
    bucket: part.bucket ?? bucket,
    key: toBytes(part.key, 'key'),
  }));

/** The key with which the request's outcome is recorded, unless its id has another home. Undefined if the request names no key. */
export function firstKeyOf(
  { if: comparisons, do: thenBranch = [], else: elseBranch = [], receipt }: TransactionRequest,
  bucket: string,
): { readonly bucket: string; readonly key: Buffer } | undefined {
  const operations = concatLists(thenBranch, elseBranch);
  const part = receipt ?? operations.find(({ op }) => op !== 'get') ?? operations[0] ?? comparisons?.[0];
  return part && { bucket: part.bucket ?? bucket, key: toBytes(part.key, 'key') };
}

const keyNameOf = (bucket: MapBucket, key: Key): KeyName => ({
  bucketId: bucket.id,
  key: toStoredKey(bucket, keyBytes(key)),
});

function comparisonOf(comparison: TransactionComparison, resolveBucket: BucketResolver): StepComparison {
  const { bucket, key, is = '=', revision, value, number } = comparison;
  const name = keyNameOf(resolveBucket(bucket), key);
  // Hot path: V8 gives an object that begins with a spread a new hidden class each time.
  const makeComparison = (part: ComparedPart, expectedRevision: number, bytes: Buffer): StepComparison => ({
    bucketId: name.bucketId,
    key: name.key,
    part,
    operator: operators[is],
    revision: expectedRevision,
    value: bytes,
  });
  if (revision !== undefined) return makeComparison(ComparedPart.Revision, revision, emptyBytes);
  if (value !== undefined) return makeComparison(ComparedPart.Value, 0, toBytes(value, 'value'));
  return makeComparison(ComparedPart.Number, 0, Buffer.from(String(number)));
}

function valueBytesOf(operation: TransactionWork): Buffer {
  if (operation.op === 'put' || operation.op === 'append') return toBytes(operation.value, 'value');
  return operation.op === 'incr' ? Buffer.from(String(operation.by ?? 1)) : emptyBytes;
}

/** A `get` or `delete` ignores the field. */
export const ttlMsOf = (operation: TransactionWork): number | undefined =>
  operation.op !== 'get' && operation.op !== 'delete' && 'ttlMs' in operation ? operation.ttlMs : undefined;

function operationOf(
  operation: TransactionWork,
  position: number,
  resolveBucket: BucketResolver,
): TransactionOperation {
  const { bucketId, key } = keyNameOf(resolveBucket(operation.bucket), operation.key);
  return applyWriteFlags<TransactionOperation>(operation, {
    kind: kinds[operation.op],
    bucketId,
    key,
    value: valueBytesOf(operation),
    ttlMs: ttlMsOf(operation) ?? 0,
    place: position,
    maxValueBytes: 0,
    maxVersions: 0,
  });
}

const isWrite = ({ kind }: TransactionOperation): boolean => kind !== OperationKind.Get;

/** Refuses two writes of one key. All operations see the state before the transaction, so they have no order. */
function refuseDuplicateWrites(operations: readonly TransactionOperation[]): void {
  if (operations.length < 2 || distinctItems(operations, isSameKey, keyIdOf).length === operations.length) return;
  const writtenKeys = new Set<string>();
  for (const operation of operations) {
    if (!isWrite(operation)) continue;
    const name = keyIdOf(operation);
    if (writtenKeys.has(name))
      throw badRequest(`a transaction cannot write the same key twice: ${userKeyOf(operation.key)}`);
    writtenKeys.add(name);
  }
}

/** `home` replaces the request's first key as its primary key. */
export function resolveTransaction(
  request: TransactionRequest,
  resolveBucket: BucketResolver,
  home?: { readonly bucket: string; readonly key: Buffer },
): ResolvedTransaction {
  const { if: requestedComparisons = [], do: thenBranch = [], else: elseBranch = [] } = request;
  const comparisons = requestedComparisons.map((comparison) => comparisonOf(comparison, resolveBucket));
  const thenDo = thenBranch.map((operation, place) => operationOf(operation, place, resolveBucket));
  const elseDo = elseBranch.map((operation, place) => operationOf(operation, place, resolveBucket));
  refuseDuplicateWrites(thenDo);
  refuseDuplicateWrites(elseDo);
  if (request.receipt !== undefined)
    return withReceipt(
      { comparisons, thenDo, elseDo },
      home ? { ...request.receipt, ...home } : request.receipt,
      resolveBucket,
    );
  if (home !== undefined)
    return { comparisons, thenDo, elseDo, primaryKey: keyNameOf(resolveBucket(home.bucket), home.key) };
  const allOperations = concatLists(thenDo, elseDo);
  const primaryKey = allOperations.find(isWrite) ?? allOperations[0] ?? comparisons[0];
  if (primaryKey === undefined) throw badRequest('a transaction requires at least one comparison or operation');
  return { comparisons, thenDo, elseDo, primaryKey: { bucketId: primaryKey.bucketId, key: primaryKey.key } };
}

/** Makes every comparison required, so that the primary shard records nothing for an attempt in which one fails. */
function withReceipt(
  { comparisons, thenDo, elseDo }: Omit<ResolvedTransaction, 'primaryKey'>,
  { bucket, key, value }: TransactionReceipt,
  resolveBucket: BucketResolver,
): ResolvedTransaction {
  const receipt = { place: receiptPosition, code: okCode, found: true, revision: 0, expiresAtMs: 0 };
  return {
    comparisons: comparisons.map((comparison) => ({ ...comparison, isNeeded: true })),
    thenDo,
    elseDo,
    primaryKey: keyNameOf(resolveBucket(bucket), key),
    receipt: { ...receipt, value: toBytes(value, 'value') },
  };
}

/** The conditions of the writes of both branches. */
export function conditionsOf(request: TransactionRequest, resolveBucket: BucketResolver): readonly WriteCondition[] {
  const conditions: WriteCondition[] = [];
  const add = (operation: TransactionWork, place: number, branch: WriteCondition['branch']): void => {
    const { bucket, key, ifAbsent, ifRevision, ifValue: value } = operation;
    const revision = ifAbsent === true ? 0 : ifRevision;
    if (revision === undefined && value === undefined) return;
    conditions.push({ ...comparisonOf({ bucket, key, revision, value }, resolveBucket), branch, place });
  };
  for (const [place, operation] of (request.do ?? []).entries()) add(operation, place, 'then');
  for (const [place, operation] of (request.else ?? []).entries()) add(operation, place, 'else');
  return conditions;
}

/** The bytes that all the keys begin with. */
export function commonPrefixOf(keys: readonly Buffer[]): Buffer {
  const [firstKey = emptyBytes, ...otherKeys] = keys;
  let end = firstKey.length;
  for (const key of otherKeys) {
    let matchedLength = 0;
    while (matchedLength < end && key[matchedLength] === firstKey[matchedLength]) matchedLength++;
    end = matchedLength;
  }
  return firstKey.subarray(0, end);
}
