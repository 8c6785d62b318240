/**
 * The request for a transaction. Its subject limits the keys that it may use: those of one bucket, those with the
 * prefix after the bucket, those of several buckets (`ScopeChoice`), or any keys if the subject has no bucket.
 */
import { randomUUID } from 'node:crypto';
import { asBuffer, emptyBytes, isRingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  encodePublicRequest,
  type PublicKeyRequest,
  parseScope,
  resentHeader,
  scopeOfKeys,
  type TransactionScope,
} from '../../protocol/wire/index.js';
import {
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
import { FormCall, protobufHeaders } from './form-call.js';
import type { Place } from './key-call.js';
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

/** Chooses the subject of a transaction in one bucket. The body is the same in both forms. */
class BucketChoice extends FormCall<[]> {
  constructor(
    { forms }: Place,
    bucket: string,
    protected readonly subject: string,
    private readonly keys: ReturnType<typeof namedKeys>,
  ) {
    super(forms, bucket);
  }

  protected bodyForm(): Outgoing {
    return { subject: this.subject, payload: emptyBytes, headers: protobufHeaders };
  }

  protected keyForm(): Outgoing {
    const tokens = tokensOf(commonPrefix(this.keys.map(({ key }) => key)));
    return { ...this.bodyForm(), subject: `${this.subject}.${tokens}>` };
  }
}

const resentHeaders = { ...protobufHeaders, [resentHeader]: 'true' };

export class TransactionApiCall implements ApiCall<TransactionResult> {
  readonly isWrite = true;
  readonly isRepeatable = true;
  /** The caller's request id or a random one, so that the transaction can always be retried. */
  private readonly requestId: string;
  /** Whether an earlier attempt may have been executed. */
  isResent = (): boolean => false;
  readonly timeoutFactor = 2;
  private readonly subject: string;
  private readonly keys: ReturnType<typeof namedKeys>;
  private readonly form: BucketChoice | ScopeChoice;

  /** `scope` replaces the narrowest scope that contains the request's keys. */
  constructor(
    readonly place: Place,
    private readonly asked: TransactionRequest,
    options: TransactionOptions,
    scope?: TransactionScope,
  ) {
    const { prefix, forms } = place;
    this.keys = namedKeys(asked, place.bucket);
    const buckets = new Set(this.keys.map(({ bucket }) => bucket));
    for (const bucket of buckets) checkBucketName(bucket);
    const [bucket = place.bucket] = buckets;
    const isOfOne = buckets.size < 2 && scope === undefined;
    this.requestId = options.requestId ?? randomUUID();
    this.subject = isOfOne ? `${prefix}.txn.${bucket}` : `${prefix}.txn`;
    this.form = isOfOne
      ? new BucketChoice(place, bucket, this.subject, this.keys)
      : new ScopeChoice(forms, this.subject, scope ?? scopeOfKeys(this.keys));
  }

  get nextSubject(): string {
    return this.form instanceof ScopeChoice ? this.form.subject : this.form.message().subject;
  }

  message(timeoutMs: number): Outgoing {
    return this.messageWith(encodePublicRequest('KvTransactionRequest', this.fields(timeoutMs)));
  }

  messageWith(payload: Buffer): Outgoing {
    return { subject: this.nextSubject, payload, headers: this.isResent() ? resentHeaders : protobufHeaders };
  }

  fields(timeoutMs: number): Parameters<typeof encodePublicRequest<'KvTransactionRequest'>>[1] {
    const { if: comparisons = [], do: first = [], else: second = [], receipt } = this.asked;
    const usual = this.form instanceof ScopeChoice ? this.place.bucket : null;
    return {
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
    return this.form.tryOtherForm();
  }

  /** Adds advice to the denial of a transaction over several buckets. */
  explained(error: unknown): unknown {
    return this.form instanceof ScopeChoice ? this.form.explained(error) : error;
  }

  /**
   * If the error says that another attempt with this receipt, over other keys, has used the request id: a request for
   * that attempt's outcome.
   */
  recallAfter(error: unknown): TransactionApiCall | undefined {
    const { receipt } = this.asked;
    const scope = isRingraftError(error, 'DENIED') ? error.fields.scope : undefined;
    if (receipt === undefined || typeof scope !== 'string') return undefined;
    const request = receiptProbe({ bucket: receipt.bucket ?? this.place.bucket, key: receipt.key });
    return new TransactionApiCall(this.place, request, { requestId: this.requestId }, parseScope(scope));
  }
}
