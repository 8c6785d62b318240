/**
 * Converts a transaction request to its wire form. The request must have passed `checkTransaction`.
 */

import { emptyBytes, RingraftError, storedKeyIn, userKeyOf } from '../../../base/index.js';
import {
  ComparedPart,
  type Comparison,
  ComparisonOperator,
  type KeyName,
  type MapBucket,
  nameOf,
  OperationKind,
  type OperationOutcome,
  okCode,
  type TransactionOperation,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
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
export const receiptPlace = 2 ** 20;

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
export type KnownTransaction = {
  readonly comparisons: readonly Comparison[];
  readonly thenDo: readonly TransactionOperation[];
  readonly elseDo: readonly TransactionOperation[];
  /** The key that selects the primary shard, which decides the transaction and records its outcome. */
  readonly home: KeyName;
  /** The transaction is refused if the values that it reads take more bytes in JSON. Absent or 0: no limit. */
  readonly maxJsonBytes?: number;
  /** Set if the outcome is stored under a request id. */
  readonly digests?: Pick<TransactionStep, 'thenDigest' | 'elseDigest'> | undefined;
  /** An extra outcome that the primary shard records with those of the `then` branch. */
  readonly receipt?: OperationOutcome | undefined;
};

/** A write's condition, as an equality test on revision or value. `place` is the write's index in its branch. */
export type WriteCondition = Comparison & { readonly branch: 'then' | 'else'; readonly place: number };

/** Resolves a bucket name. undefined stands for the bucket of the transaction. */
export type BucketOf = (name: string | undefined) => MapBucket;

/** Every key that the request names, with its bucket. `bucket` is the bucket of the transaction. */
export const namedKeys = (
  { if: comparisons = [], do: first = [], else: second = [], receipt }: TransactionRequest,
  bucket: string,
): readonly { readonly bucket: string; readonly key: Buffer }[] =>
  [...comparisons, ...first, ...second, ...(receipt === undefined ? [] : [receipt])].map((part) => ({
    bucket: part.bucket ?? bucket,
    key: toBytes(part.key, 'key'),
  }));

const keyNameOf = (bucket: MapBucket, key: Key): KeyName => ({
  bucketId: bucket.id,
  key: storedKeyIn(bucket, keyBytes(key)),
});

function comparisonOf(asked: TransactionComparison, bucketOf: BucketOf): Comparison {
  const { bucket, key, is = '=', revision, value, number } = asked;
  const compared = (part: ComparedPart, wanted: number, bytes: Buffer): Comparison => ({
    ...keyNameOf(bucketOf(bucket), key),
    part,
    operator: operators[is],
    revision: wanted,
    value: bytes,
  });
  if (revision !== undefined) return compared(ComparedPart.Revision, revision, emptyBytes);
  if (value !== undefined) return compared(ComparedPart.Value, 0, toBytes(value, 'value'));
  return compared(ComparedPart.Number, 0, Buffer.from(String(number)));
}

function bytesOf(work: TransactionWork): Buffer {
  if (work.op === 'put' || work.op === 'append') return toBytes(work.value, 'value');
  return work.op === 'incr' ? Buffer.from(String(work.by ?? 1)) : emptyBytes;
}

export const keepsTtl = (work: TransactionWork): boolean => 'keepTtl' in work && work.keepTtl === true;

/** A `get` or `delete` ignores the field. */
export const ttlMsIn = (work: TransactionWork): number | undefined =>
  work.op !== 'get' && work.op !== 'delete' && 'ttlMs' in work ? work.ttlMs : undefined;

function operationOf(work: TransactionWork, place: number, bucketOf: BucketOf): TransactionOperation {
  const { bucketId, key } = keyNameOf(bucketOf(work.bucket), work.key);
  return {
    kind: kinds[work.op],
    bucketId,
    key,
    value: bytesOf(work),
    ttlMs: ttlMsIn(work) ?? 0,
    place,
    maxValueBytes: 0,
    maxVersions: 0,
    ...(keepsTtl(work) && { keepsTtl: true }),
  };
}

const isWrite = ({ kind }: TransactionOperation): boolean => kind !== OperationKind.Get;

/** Refuses two writes of one key. All operations see the state before the transaction, so they have no order. */
function checkBranch(operations: readonly TransactionOperation[]): void {
  if (operations.length < 2) return;
  const written = new Set<string>();
  for (const operation of operations) {
    if (!isWrite(operation)) continue;
    const name = nameOf(operation);
    if (written.has(name))
      throw badRequest(`a transaction cannot write the same key twice: ${userKeyOf(operation.key)}`);
    written.add(name);
  }
}

export function knownTransaction(request: TransactionRequest, bucketOf: BucketOf): KnownTransaction {
  const { if: asked = [], do: first = [], else: second = [] } = request;
  const comparisons = asked.map((comparison) => comparisonOf(comparison, bucketOf));
  const thenDo = first.map((work, place) => operationOf(work, place, bucketOf));
  const elseDo = second.map((work, place) => operationOf(work, place, bucketOf));
  checkBranch(thenDo);
  checkBranch(elseDo);
  if (request.receipt !== undefined) return withReceipt({ comparisons, thenDo, elseDo }, request.receipt, bucketOf);
  const all = [...thenDo, ...elseDo];
  const home = all.find(isWrite) ?? all[0] ?? comparisons[0];
  if (home === undefined) throw badRequest('a transaction requires at least one comparison or operation');
  return { comparisons, thenDo, elseDo, home: { bucketId: home.bucketId, key: home.key } };
}

/** Makes every comparison required, so that the primary shard records nothing for an attempt in which one fails. */
function withReceipt(
  { comparisons, thenDo, elseDo }: Omit<KnownTransaction, 'home'>,
  { bucket, key, value }: TransactionReceipt,
  bucketOf: BucketOf,
): KnownTransaction {
  const receipt = { place: receiptPlace, code: okCode, found: true, revision: 0, expiresAtMs: 0 };
  return {
    comparisons: comparisons.map((comparison) => ({ ...comparison, isNeeded: true })),
    thenDo,
    elseDo,
    home: keyNameOf(bucketOf(bucket), key),
    receipt: { ...receipt, value: toBytes(value, 'value') },
  };
}

/** The conditions of the writes of both branches. */
export function conditionsOf(request: TransactionRequest, bucketOf: BucketOf): readonly WriteCondition[] {
  const conditions: WriteCondition[] = [];
  const add = (work: TransactionWork, place: number, branch: WriteCondition['branch']): void => {
    const { bucket, key, ifAbsent, ifRevision, ifValue: value } = work;
    const revision = ifAbsent === true ? 0 : ifRevision;
    if (revision === undefined && value === undefined) return;
    conditions.push({ ...comparisonOf({ bucket, key, revision, value }, bucketOf), branch, place });
  };
  for (const [place, work] of (request.do ?? []).entries()) add(work, place, 'then');
  for (const [place, work] of (request.else ?? []).entries()) add(work, place, 'else');
  return conditions;
}

/**
 * A request for the receipt that an earlier attempt under the same request id has stored at this key. Its comparison always
 * fails, so it commits and records nothing itself.
 */
export const receiptProbe = (home: Pick<TransactionReceipt, 'bucket' | 'key'>): TransactionRequest => ({
  if: [{ ...home, is: '<', revision: 0 }],
  receipt: { ...home, value: emptyBytes },
});
