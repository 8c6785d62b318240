/**
 * The request for a transaction. Its subject limits the keys that it may use: those of one bucket, those with the
 * prefix after the bucket, or any keys if the subject has no bucket.
 */
import { randomUUID } from 'node:crypto';
import { asBuffer, isRingraftError, RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { encodePublicRequest, type PublicKeyAnswer, type PublicKeyRequest } from '../../protocol/wire/index.js';
import {
  checkTransaction,
  type TransactionOptions,
  type TransactionOutcome,
  type TransactionRequest,
  type TransactionResult,
  type TransactionWork,
  toBytes,
  transactionWords,
} from '../direct/index.js';
import type { ApiCall, Outgoing } from './api-call.js';
import { type Place, protobufHeaders } from './key-call.js';
import { FormChoice } from './request-forms.js';
import { decodeAnswer, errorOf, senseless } from './responses.js';
import { tokensOf } from './scan-call.js';

const bytes = (key: TransactionWork['key']): Buffer => toBytes(key, 'key');

const names = new Map([...transactionWords].map(([name, op]) => [op, name]));
/**
 * The name of the branch for success. It is a constant because an object literal with a `then` field looks like a
 * promise.
 */
const success = 'then';

function requestOf(work: TransactionWork): PublicKeyRequest {
  const request: PublicKeyRequest = {
    op: names.get(work.op) ?? work.op,
    key: bytes(work.key),
    bucket: work.bucket ?? null,
  };
  if (work.op === 'put' || work.op === 'append') request.value = toBytes(work.value, 'value');
  if (work.op === 'incr') request.by = work.by ?? 1;
  if ('ttlMs' in work && work.ttlMs !== undefined) request.ttlMs = work.ttlMs;
  if ('keepTtl' in work && work.keepTtl === true) request.keepTtl = true;
  if (work.ifAbsent === true) request.ifAbsent = true;
  if (work.ifRevision !== undefined) request.expectedRevision = work.ifRevision;
  if (work.ifValue !== undefined) request.expectedValue = toBytes(work.ifValue, 'value');
  return request;
}

/** Everything in the request that names a key. */
const partsOf = ({ if: comparisons = [], do: first = [], else: second = [], receipt }: TransactionRequest) => [
  ...comparisons,
  ...first,
  ...second,
  ...(receipt === undefined ? [] : [receipt]),
];

function commonPrefix(keys: readonly Buffer[]): Buffer {
  const [first = Buffer.alloc(0), ...others] = keys;
  let end = first.length;
  for (const key of others) {
    let same = 0;
    while (same < end && key[same] === first[same]) same++;
    end = same;
  }
  return first.subarray(0, end);
}

export class TransactionCall implements ApiCall<TransactionResult> {
  readonly isWrite = true;
  readonly isRepeatable = true;
  /** The caller's request id or a random one, so that the transaction can always be retried. */
  private readonly requestId: string;
  readonly weight: number;
  readonly timeoutFactor = 2;
  private readonly subject: string;
  /** undefined for a transaction over several buckets, which has only one subject. */
  private readonly form: FormChoice | undefined;

  constructor(
    private readonly place: Place,
    private readonly asked: TransactionRequest,
    options: TransactionOptions,
  ) {
    const { prefix, bucket, forms } = place;
    checkTransaction(asked, options.requestId);
    const all = partsOf(asked);
    const isOfOne = all.every((part) => part.bucket === undefined || part.bucket === bucket);
    this.requestId = options.requestId ?? randomUUID();
    this.weight = 1 + Math.ceil(all.length / 4);
    this.subject = isOfOne ? `${prefix}.txn.${bucket}` : `${prefix}.txn`;
    this.form = isOfOne ? new FormChoice(forms, bucket, this.subject) : undefined;
  }

  message(timeoutMs: number): Outgoing {
    const { if: comparisons = [], do: first = [], else: second = [], receipt } = this.asked;
    const fields = {
      if: comparisons.map(({ bucket, key, is, revision, value, number }) => ({
        bucket: bucket ?? null,
        key: bytes(key),
        is: is ?? null,
        revision: revision ?? null,
        value: value === undefined ? null : toBytes(value, 'value'),
        number: number ?? null,
      })),
      [success]: first.map(requestOf),
      else: second.map(requestOf),
      receipt:
        receipt === undefined
          ? null
          : { bucket: receipt.bucket ?? null, key: bytes(receipt.key), value: toBytes(receipt.value, 'value') },
      requestId: this.requestId,
      timeoutMs,
    };
    const tokens = tokensOf(commonPrefix(partsOf(this.asked).map(({ key }) => bytes(key))));
    return {
      subject: this.form?.isInSubject ? `${this.subject}.${tokens}>` : this.subject,
      payload: encodePublicRequest('KvTransactionRequest', fields),
      headers: protobufHeaders,
    };
  }

  read(message: BusMessage): TransactionResult {
    const { subject } = this;
    const { bucket } = this.place;
    const { error, succeeded, results, receipt, receiptRevision } = decodeAnswer(
      'KvTransactionAnswer',
      message,
      subject,
      true,
    );
    if (error) throw errorOf(error, bucket);
    if (this.asked.receipt !== undefined && succeeded != null) {
      return {
        succeeded,
        results: [],
        ...(receipt != null && { receipt: asBuffer(receipt) }),
        ...(receiptRevision != null && { receiptRevision }),
      };
    }
    const done = (succeeded ? this.asked.do : this.asked.else) ?? [];
    if (succeeded == null || (results?.length ?? 0) !== done.length) {
      throw senseless(subject, `${results?.length ?? 0} results for ${done.length} operations`, true);
    }
    return { succeeded, results: done.map((work, at) => outcomeOf(work, results?.[at] ?? {}, bucket)) };
  }

  tryOtherForm(): boolean {
    return this.form?.tryOther(true) ?? false;
  }

  /** Adds a hint about what this user may do instead to a DENIED error. */
  explained(error: unknown): unknown {
    if (this.form !== undefined || !isRingraftError(error, 'DENIED')) return error;
    const message = `${error.message}; an application's transaction stays within one bucket, and several need an administrator`;
    return new RingraftError('DENIED', message, { happened: error.happened, fields: error.fields, cause: error });
  }
}

function outcomeOf(work: TransactionWork, answer: PublicKeyAnswer, bucket: string): TransactionOutcome {
  const { found, value, revision, expiresAtMs, number, bytes: length } = answer;
  return {
    bucket: work.bucket ?? bucket,
    key: bytes(work.key),
    op: work.op,
    found: found ?? false,
    ...(value == null ? {} : { value: asBuffer(value) }),
    ...(revision == null ? {} : { revision }),
    ...(expiresAtMs == null ? {} : { expiresAtMs }),
    ...(number == null ? {} : { number }),
    ...(length == null ? {} : { bytes: length }),
  };
}
