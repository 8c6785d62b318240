/**
 * The request for a transaction. Its subject limits the keys that it may use: those of one bucket, those with the
 * prefix after the bucket, those of several buckets (`ScopeChoice`), or any keys if the subject has no bucket.
 */
import { randomUUID } from 'node:crypto';
import { asBuffer, isRingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  encodePublicRequest,
  type PublicKeyRequest,
  parseScope,
  scopeOfKeys,
  type TransactionScope,
} from '../../protocol/wire/index.js';
import {
  checkTransaction,
  namedKeys,
  outcomeOf,
  receiptProbe,
  type TransactionOptions,
  type TransactionRequest,
  type TransactionResult,
  type TransactionWork,
  toBytes,
  transactionWords,
  ttlMsIn,
} from '../core/index.js';
import type { ApiCall, Outgoing } from './api-call.js';
import { checkBucketName } from './bucket-name.js';
import { protobufHeaders } from './form-call.js';
import type { Place } from './key-call.js';
import { FormChoice } from './request-forms.js';
import { decodeAnswer, errorOf, senseless } from './responses.js';
import { tokensOf } from './scan-call.js';
import { ScopeChoice } from './scope-choice.js';

const bytes = (key: TransactionWork['key']): Buffer => toBytes(key, 'key');

const names = new Map([...transactionWords].map(([name, op]) => [op, name]));
/**
 * The name of the branch for success. It is a constant because an object literal with a `then` field looks like a
 * promise.
 */
const success = 'then';

function requestOf(work: TransactionWork, bucket: string | null): PublicKeyRequest {
  const request: PublicKeyRequest = {
    op: names.get(work.op) ?? work.op,
    key: bytes(work.key),
    bucket: work.bucket ?? bucket,
  };
  if (work.op === 'put' || work.op === 'append') request.value = toBytes(work.value, 'value');
  if (work.op === 'incr') request.by = work.by ?? 1;
  const ttlMs = ttlMsIn(work);
  if (ttlMs !== undefined) request.ttlMs = ttlMs;
  if ('keepTtl' in work && work.keepTtl === true) request.keepTtl = true;
  if (work.ifAbsent === true) request.ifAbsent = true;
  if (work.ifRevision !== undefined) request.expectedRevision = work.ifRevision;
  if (work.ifValue !== undefined) request.expectedValue = toBytes(work.ifValue, 'value');
  return request;
}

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
  private readonly keys: ReturnType<typeof namedKeys>;
  private readonly form: FormChoice | ScopeChoice;

  /** `scope` replaces the narrowest scope that contains the request's keys. */
  constructor(
    private readonly place: Place,
    private readonly asked: TransactionRequest,
    options: TransactionOptions,
    scope?: TransactionScope,
  ) {
    const { prefix, forms } = place;
    checkTransaction(asked, options.requestId);
    this.keys = namedKeys(asked, place.bucket);
    const buckets = new Set(this.keys.map(({ bucket }) => bucket));
    for (const bucket of buckets) checkBucketName(bucket);
    const [bucket = place.bucket] = buckets;
    const isOfOne = buckets.size < 2 && scope === undefined;
    this.requestId = options.requestId ?? randomUUID();
    this.weight = 1 + Math.ceil(this.keys.length / 4);
    this.subject = isOfOne ? `${prefix}.txn.${bucket}` : `${prefix}.txn`;
    this.form = isOfOne
      ? new FormChoice(forms, bucket, this.subject)
      : new ScopeChoice(forms, this.subject, scope ?? scopeOfKeys(this.keys));
  }

  private get nextSubject(): string {
    const { form, subject, keys } = this;
    if (form instanceof ScopeChoice) return form.subject;
    return form.isInSubject ? `${subject}.${tokensOf(commonPrefix(keys.map(({ key }) => key)))}>` : subject;
  }

  message(timeoutMs: number): Outgoing {
    const { if: comparisons = [], do: first = [], else: second = [], receipt } = this.asked;
    const usual = this.form instanceof ScopeChoice ? this.place.bucket : null;
    const fields = {
      if: comparisons.map(({ bucket, key, is, revision, value, number }) => ({
        bucket: bucket ?? usual,
        key: bytes(key),
        is: is ?? null,
        revision: revision ?? null,
        value: value === undefined ? null : toBytes(value, 'value'),
        number: number ?? null,
      })),
      [success]: first.map((work) => requestOf(work, usual)),
      else: second.map((work) => requestOf(work, usual)),
      receipt:
        receipt === undefined
          ? null
          : { bucket: receipt.bucket ?? usual, key: bytes(receipt.key), value: toBytes(receipt.value, 'value') },
      requestId: this.requestId,
      timeoutMs,
    };
    return {
      subject: this.nextSubject,
      payload: encodePublicRequest('KvTransactionRequest', fields),
      headers: protobufHeaders,
    };
  }

  read(message: BusMessage): TransactionResult {
    const { subject } = this;
    const { bucket } = this.place;
    if (this.form instanceof ScopeChoice) this.form.notePermitted();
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
    return this.form.tryOther(true);
  }

  /** Adds advice to the denial of a transaction over several buckets. */
  explained(error: unknown): unknown {
    return this.form instanceof ScopeChoice ? this.form.explained(error) : error;
  }

  /**
   * If the error says that another attempt with this receipt, over other keys, has used the request id: a request for
   * that attempt's outcome.
   */
  recallAfter(error: unknown): TransactionCall | undefined {
    const { receipt } = this.asked;
    const scope = isRingraftError(error, 'DENIED') ? error.fields.scope : undefined;
    if (receipt === undefined || typeof scope !== 'string') return undefined;
    const request = receiptProbe({ bucket: receipt.bucket ?? this.place.bucket, key: receipt.key });
    return new TransactionCall(this.place, request, { requestId: this.requestId }, parseScope(scope));
  }
}
