/**
 * Builds the result of a transaction from a shard's or a node's response. A response has positions instead of keys, and
 * under a request id it may be that of an attempt with other keys. So a shard stores a digest of the branch with it.
 *
 * Invariant: a retry gets the stored outcome, unless it has another first key, or that would show one key's value as that
 * of another.
 */
import { createHash } from 'node:crypto';
import { areBytesEqual, asBuffer, ConflictError, emptyBytes, RingraftError } from '../../../base/index.js';
import {
  Branch,
  errorCodeOf,
  type OperationOutcome,
  okCode,
  type PublicSingleKeyResponse,
  refusalMessage,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../wire/index.js';
import { keyBytes } from '../operation-builder.js';
import { type ResolvedTransaction, receiptPosition } from './request.js';
import type { TransactionOutcome, TransactionRequest, TransactionResult, TransactionWork } from './types.js';

/** A request, and the bucket of its keys that name none. */
type TransactionInBucket = { readonly bucket: string; readonly request: TransactionRequest };

type Digests = NonNullable<ResolvedTransaction['digests']>;

const digestBytesPerOperation = 4;

/**
 * Each operation has bytes of its own, because a retry may drop trailing ones. Values are left out, because a retry may
 * have a newer timestamp in them. The digest is stored: never change it.
 */
function digestOf(bucket: string, branch: readonly TransactionWork[] = []): Buffer {
  const digest = Buffer.allocUnsafe(digestBytesPerOperation * branch.length);
  for (const [position, operation] of branch.entries()) {
    const hash = createHash('sha256')
      .update(`${operation.op} ${operation.bucket ?? bucket} `)
      .update(keyBytes(operation.key));
    hash.digest().copy(digest, digestBytesPerOperation * position, 0, digestBytesPerOperation);
  }
  return digest;
}

/** No multiple of `digestBytesPerOperation`, so the length of a digest shows whether it has them. */
const firstKeyDigestBytes = 7;

/** `firstKey` is given if the outcome is recorded with another key. Each digest then ends with its hash. */
export function digestsOf(
  { bucket, request }: TransactionInBucket,
  firstKey?: { readonly bucket: string; readonly key: Buffer },
): Digests {
  const [thenDigest, elseDigest] = [digestOf(bucket, request.do), digestOf(bucket, request.else)];
  if (firstKey === undefined) return { thenDigest, elseDigest };
  const hash = createHash('sha256').update(`${firstKey.bucket} `).update(firstKey.key).digest();
  const end = hash.subarray(0, firstKeyDigestBytes);
  return { thenDigest: Buffer.concat([thenDigest, end]), elseDigest: Buffer.concat([elseDigest, end]) };
}

const firstKeyDigestIn = (digest: Buffer = emptyBytes): Buffer =>
  digest.length % digestBytesPerOperation === 0 ? emptyBytes : digest.subarray(-firstKeyDigestBytes);

export function outcomeOf(
  operation: TransactionWork,
  response: PublicSingleKeyResponse,
  bucket: string,
): TransactionOutcome {
  const { found, value, revision, expiresAtMs } = response;
  const number = response.number ?? response.bytes;
  const outcome: { -readonly [Name in keyof TransactionOutcome]: TransactionOutcome[Name] } = {
    bucket: operation.bucket ?? bucket,
    key: keyBytes(operation.key),
    op: operation.op,
    found: found ?? false,
  };
  if (operation.op === 'get' && found && value != null) outcome.value = asBuffer(value);
  if (revision) outcome.revision = revision;
  if (expiresAtMs) outcome.expiresAtMs = expiresAtMs;
  if (number != null) outcome[operation.op === 'append' ? 'bytes' : 'number'] = number;
  if (response.stale === true) outcome.maybeStale = true;
  return outcome;
}

/** The error for the operation that made the transaction impossible. */
export function errorOfOutcome(operation: TransactionWork | undefined, outcome: OperationOutcome): RingraftError {
  const { code, place, revision } = outcome;
  const operationLabel =
    operation === undefined ? 'an operation' : `operation ${place + 1}, ${operation.op} of ${keyBytes(operation.key)}`;
  if (errorCodeOf(code) === 'CONFLICT') {
    const keyStateText = revision === 0 ? 'the key does not exist' : `the key has revision ${revision}`;
    return new ConflictError(
      `${operationLabel}: the condition does not hold: ${keyStateText}; nothing was changed`,
      revision,
    );
  }
  const message = `${operationLabel}: ${refusalMessage(code) ?? errorCodeOf(code)}; nothing was changed`;
  return new RingraftError(code === okCode ? 'BAD_REQUEST' : (errorCodeOf(code) ?? 'BAD_REQUEST'), message);
}

/** The message of `errorOfOutcome` for a call that has only one operation. */
export const withoutOperationLabel = (message: string): string =>
  message.replace(/^operation \d+, \w+ of .*?: (.*?)(; nothing was changed)?$/s, '$1');

/** The first attempt has taken effect, so a caller that repeats the work under a new id would do it twice. */
const requestIdReusedError = (): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    'a transaction with other operations or keys has already run under this request id. Repeat those to get its result, or give a different transaction a new id',
    { happened: 'unknown' },
  );

/** Throws if the response is that of an attempt with another first key, which may be a different transaction. */
export function checkFirstKey({ status, branch, digest }: TransactionStepResponse, digests: Digests | undefined): void {
  // A coordinator records TOO_LARGE without a digest.
  const isUnknown = branch === Branch.None || (status === TransactionStatus.Impossible && !digest?.length);
  if (digests === undefined || isUnknown) return;
  if (!areBytesEqual(firstKeyDigestIn(digest), firstKeyDigestIn(digests.thenDigest))) throw requestIdReusedError();
}

/** Whether the stored outcome at a position is that of another operation or key. Without a digest, that is unknown. */
function isOfOtherOperation(position: number, stored: Buffer | undefined, sent: Buffer | undefined): boolean {
  const [start, end] = [digestBytesPerOperation * position, digestBytesPerOperation * (position + 1)];
  if (!stored?.length || sent === undefined) return false;
  return !stored.subarray(start, end).equals(sent.subarray(start, end));
}

/** Throws if an operation of the chosen branch was impossible. `digests` are the request's own, if it was sent with them. */
export function transactionResultOf(
  response: TransactionStepResponse,
  transaction: TransactionInBucket,
  digests: Digests | undefined,
): TransactionResult {
  const { bucket, request } = transaction;
  const { status, branch, outcomes, digest } = response;
  if (status === TransactionStatus.Outdated) return { succeeded: false, results: [] };
  // The shard has recorded the outcome of a single write under this request id.
  if (branch === Branch.None)
    throw new RingraftError('BAD_REQUEST', 'the request id was already used for a single write; use a new id');
  const succeeded = branch === Branch.Then;
  const sent = digests ?? (digest?.length ? digestsOf(transaction) : undefined);
  const sentDigest = succeeded ? sent?.thenDigest : sent?.elseDigest;
  const branchOperations = (succeeded ? request.do : request.else) ?? [];
  if (status === TransactionStatus.Impossible) {
    const [failedOutcome] = outcomes as readonly [OperationOutcome];
    const { place } = failedOutcome;
    throw errorOfOutcome(
      isOfOtherOperation(place, digest, sentDigest) ? undefined : branchOperations[place],
      failedOutcome,
    );
  }
  const receipt = outcomes.findLast(({ place }) => place === receiptPosition)?.value;
  if ((receipt === undefined) !== (request.receipt === undefined)) throw requestIdReusedError();
  if (receipt !== undefined) {
    const receiptRevision = outcomes.findLast(({ place }) => place === 0)?.revision ?? 0;
    return { succeeded, results: [], receipt, ...(receiptRevision > 0 && { receiptRevision }) };
  }
  const outcomesByPosition = new Array<OperationOutcome | undefined>(branchOperations.length);
  for (const outcome of outcomes)
    if (outcome.place < branchOperations.length) outcomesByPosition[outcome.place] = outcome;
  const results = branchOperations.map((operation, place) => {
    const outcome = outcomesByPosition[place];
    if (outcome === undefined) throw requestIdReusedError();
    if (!isOfOtherOperation(place, digest, sentDigest)) return outcomeOf(operation, outcome, bucket);
    if (operation.op === 'get' || operation.op === 'incr') throw requestIdReusedError();
    // The stored number may be the value of a counter.
    const { found, revision, expiresAtMs } = outcome;
    return outcomeOf(operation, { found, revision, expiresAtMs }, bucket);
  });
  return { succeeded, results };
}
