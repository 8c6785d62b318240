/**
 * Builds the result of a transaction from a shard's or a node's response. A response has positions instead of keys, and
 * under a request id it may be that of another transaction. So a shard stores a digest of the branch with it.
 */
import { createHash } from 'node:crypto';
import { asBuffer, ConflictError, RingraftError } from '../../../base/index.js';
import {
  Branch,
  codeOf,
  type OperationOutcome,
  okCode,
  type PublicKeyAnswer,
  refusalWords,
  type TransactionAnswer,
  TransactionStatus,
} from '../../../protocol/wire/index.js';
import { keyBytes } from '../operation-builder.js';
import { type KnownTransaction, receiptPlace } from './request.js';
import type { TransactionOutcome, TransactionRequest, TransactionResult, TransactionWork } from './types.js';

/** A request, and the bucket of its keys that name none. */
type Requested = { readonly bucket: string; readonly request: TransactionRequest };

type Digests = NonNullable<KnownTransaction['digests']>;

const digestBytesPerOperation = 4;

/**
 * Each operation has bytes of its own, because a retry may drop trailing ones. Values are left out, because a retry may
 * have a newer timestamp in them. The digest is stored: never change it.
 */
function digestOf(bucket: string, branch: readonly TransactionWork[] = []): Buffer {
  const digest = Buffer.allocUnsafe(digestBytesPerOperation * branch.length);
  for (const [place, work] of branch.entries()) {
    const hash = createHash('sha256')
      .update(`${work.op} ${work.bucket ?? bucket} `)
      .update(keyBytes(work.key));
    hash.digest().copy(digest, digestBytesPerOperation * place, 0, digestBytesPerOperation);
  }
  return digest;
}

export const digestsOf = ({ bucket, request }: Requested): Digests => ({
  thenDigest: digestOf(bucket, request.do),
  elseDigest: digestOf(bucket, request.else),
});

export function outcomeOf(work: TransactionWork, response: PublicKeyAnswer, bucket: string): TransactionOutcome {
  const { found, value, revision, expiresAtMs } = response;
  const number = response.number ?? response.bytes;
  const outcome: { -readonly [Name in keyof TransactionOutcome]: TransactionOutcome[Name] } = {
    bucket: work.bucket ?? bucket,
    key: keyBytes(work.key),
    op: work.op,
    found: found ?? false,
  };
  if (work.op === 'get' && found && value != null) outcome.value = asBuffer(value);
  if (revision) outcome.revision = revision;
  if (expiresAtMs) outcome.expiresAtMs = expiresAtMs;
  if (number != null) outcome[work.op === 'append' ? 'bytes' : 'number'] = number;
  return outcome;
}

/** The error for the operation that made the transaction impossible. */
export function errorOfOutcome(work: TransactionWork | undefined, outcome: OperationOutcome): RingraftError {
  const { code, place, revision } = outcome;
  const which = work === undefined ? 'an operation' : `operation ${place + 1}, ${work.op} of ${keyBytes(work.key)}`;
  if (codeOf(code) === 'CONFLICT') {
    const found = revision === 0 ? 'the key does not exist' : `the key has revision ${revision}`;
    return new ConflictError(`${which}: the condition does not hold: ${found}; nothing was changed`, revision);
  }
  const message = `${which}: ${refusalWords(code) ?? codeOf(code)}; nothing was changed`;
  return new RingraftError(code === okCode ? 'BAD_REQUEST' : (codeOf(code) ?? 'BAD_REQUEST'), message);
}

const ofAnother = (): RingraftError =>
  new RingraftError('BAD_REQUEST', 'the request id was already used for a different transaction; use a new id', {
    happened: 'no',
  });

/** Throws if an operation of the chosen branch was impossible. `digests` are those that the request was sent with. */
export function transactionResultOf(
  answer: TransactionAnswer,
  { bucket, request }: Requested,
  digests: Digests | undefined,
): TransactionResult {
  const { status, branch, outcomes, digest } = answer;
  if (status === TransactionStatus.Outdated) return { succeeded: false, results: [] };
  // The shard has recorded the outcome of a single write under this request id.
  if (branch === Branch.None)
    throw new RingraftError('BAD_REQUEST', 'the request id was already used for a single write; use a new id');
  const succeeded = branch === Branch.Then;
  const own = succeeded ? digests?.thenDigest : digests?.elseDigest;
  if (digest?.length && own?.equals(digest.subarray(0, own.length)) === false) throw ofAnother();
  const asked = (succeeded ? request.do : request.else) ?? [];
  if (status === TransactionStatus.Impossible) {
    const [impossible] = outcomes as readonly [OperationOutcome];
    throw errorOfOutcome(asked[impossible.place], impossible);
  }
  const byPlace = new Map(outcomes.map((outcome) => [outcome.place, outcome]));
  const receipt = byPlace.get(receiptPlace)?.value;
  if ((receipt === undefined) !== (request.receipt === undefined)) throw ofAnother();
  if (receipt !== undefined) {
    const receiptRevision = byPlace.get(0)?.revision ?? 0;
    return { succeeded, results: [], receipt, ...(receiptRevision > 0 && { receiptRevision }) };
  }
  const results = asked.map((work, place) => {
    const outcome = byPlace.get(place);
    if (outcome === undefined) throw ofAnother();
    return outcomeOf(work, outcome, bucket);
  });
  return { succeeded, results };
}
