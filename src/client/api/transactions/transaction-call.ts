/**
 * The request for a transaction. Its subject limits the keys that it may use: those of one bucket, those with the
 * prefix after the bucket, those of several buckets (`TransactionSubjects`), or any keys if the subject has no bucket.
 */

import { asBuffer, emptyBytes, isRingraftError, RingraftError } from '../../../base/index.js';
import {
  commonPrefixOf,
  generateRequestId,
  isIdOfCall,
  outcomeOf,
  probeOption,
  receiptProbe,
  referencedKeys,
  type TransactionCall,
  type TransactionOptions,
  type TransactionReceipt,
  type TransactionRequest,
  type TransactionResult,
  type TransactionWork,
  toBytes,
  transactionOpNames,
  ttlMsOf,
} from '../../../protocol/calls/index.js';
import { type OptionValues, writeFlagOptions } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  encodePublicRequest,
  type PublicSingleKeyRequest,
  parseScope,
  prefixOfTokens,
  resentHeader,
  scopeOfKeys,
  type TransactionScope,
} from '../../../protocol/wire/index.js';
import { checkBucketName } from '../bucket-name.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { DualFormCall, protobufHeaders } from '../dual-form-call.js';
import type { ApiCall, OutgoingMessage } from '../exchange/api-call.js';
import type { PendingRequest } from '../exchange/pending-request.js';
import { subjectTokensOf } from '../ranges/scan-call.js';
import { decodeResponse, invalidResponseError, toRingraftError } from '../responses.js';
import { nodeTimeoutMs } from '../timeouts.js';
import { widenToLogin } from './login-prefixes.js';
import { TransactionSubjects } from './transaction-subjects.js';

const keyBytes = (key: TransactionWork['key']): Buffer => toBytes(key, 'key');

const opNames = new Map([...transactionOpNames].map(([name, op]) => [op, name]));
/**
 * The name of the branch for success. It is a constant because an object literal with a `then` field looks like a
 * promise.
 */
const successBranchKey = 'then';

function toPublicRequest(work: TransactionWork, bucket: string | null): PublicSingleKeyRequest {
  const request: PublicSingleKeyRequest = {
    op: opNames.get(work.op) ?? work.op,
    key: keyBytes(work.key),
    bucket: work.bucket ?? bucket,
  };
  if (work.op === 'put' || work.op === 'append') request.value = toBytes(work.value, 'value');
  if (work.op === 'incr') request.by = work.by ?? 1;
  const ttlMs = ttlMsOf(work);
  if (ttlMs !== undefined) request.ttlMs = ttlMs;
  for (const { name, field } of writeFlagOptions)
    if ((work as OptionValues)[name] === true) Object.assign(request, { [field]: true });
  if (work.ifAbsent === true) request.ifAbsent = true;
  if (work.ifRevision !== undefined) request.expectedRevision = work.ifRevision;
  if (work.ifValue !== undefined) request.expectedValue = toBytes(work.ifValue, 'value');
  return request;
}

/** The narrowest subject that covers those of transactions with one `subjectStem`. */
export function commonSubjectOf(apiCalls: readonly TransactionApiCall[]): string {
  const subjects = [...new Set(apiCalls.map(({ nextSubject }) => nextSubject))];
  if (subjects.length === 1) return subjects[0] as string;
  const prefix = commonPrefixOf(subjects.map((subject) => Buffer.from(subject)));
  return `${prefix.subarray(0, prefix.lastIndexOf('.') + 1)}>`;
}

/** Chooses the subject of a transaction in one bucket. The body is the same in both forms. */
class SingleBucketForm extends DualFormCall<[]> {
  constructor(
    { requestForms }: ApiBucketTarget,
    bucket: string,
    protected readonly subject: string,
    /** Returns the key prefix for the subject, in whole tokens. */
    private readonly prefixOfKeys: () => string,
  ) {
    super(requestForms, bucket);
  }

  protected buildBodyForm(): OutgoingMessage {
    return { subject: this.subject, payload: emptyBytes, headers: protobufHeaders };
  }

  protected buildKeyForm(): OutgoingMessage {
    return { ...this.buildBodyForm(), subject: `${this.subject}.${this.prefixOfKeys()}>` };
  }
}

const isGet = ({ op }: TransactionWork): boolean => op === 'get';

const resentHeaders = { ...protobufHeaders, [resentHeader]: 'true' };

export type PendingTransaction = PendingRequest & {
  readonly apiCall: TransactionApiCall;
  readonly call: TransactionCall;
};

/** The field `batch` of a request. */
export const batchOf = (requests: readonly PendingTransaction[], nowMs: number) =>
  requests.map(({ apiCall, deadlineMs, session, sequence }) =>
    apiCall.requestFields(nodeTimeoutMs(deadlineMs - nowMs), session?.format([sequence])),
  );

export class TransactionApiCall implements ApiCall<TransactionResult> {
  readonly isWrite = true;
  readonly isRepeatable = true;
  /** The caller's request id. Outside a session it gets a random one, so that it can always be retried. */
  private requestId: string | undefined;
  /** Whether it reads no values. */
  readonly hasSmallResult: boolean;
  /** Whether an earlier attempt may have been executed. */
  isResent = (): boolean => false;
  readonly timeoutFactor = 1;
  private readonly isProbe: boolean;
  private probedSubject: string | undefined;
  private readonly subject: string;
  private readonly form: SingleBucketForm | TransactionSubjects;

  /** `scope` replaces the narrowest scope that contains the request's keys. See login-prefixes.ts for a caller's request id. */
  constructor(
    readonly target: ApiBucketTarget,
    private readonly transaction: TransactionRequest,
    options: TransactionOptions,
    scope?: TransactionScope,
  ) {
    const { prefix, requestForms } = target;
    const keys = referencedKeys(transaction, target.bucket);
    const buckets = new Set(keys.map(({ bucket }) => bucket));
    for (const bucket of buckets) checkBucketName(bucket);
    const [bucket = target.bucket] = buckets;
    const isSingleBucket = buckets.size < 2 && scope === undefined;
    this.isProbe = probeOption in options;
    this.requestId = options.requestId;
    this.hasSmallResult = !this.isProbe && !transaction.do?.some(isGet) && !transaction.else?.some(isGet);
    this.subject = isSingleBucket ? `${prefix}.txn.${bucket}` : `${prefix}.txn`;
    const loginScope = isIdOfCall(options.requestId, transaction, target.bucket)
      ? widenToLogin(target, scope ?? scopeOfKeys(keys))
      : undefined;
    const prefixOfKeys = (): string =>
      loginScope?.[0] === undefined
        ? subjectTokensOf(commonPrefixOf(keys.map(({ key }) => key)))
        : prefixOfTokens(loginScope[0].tokens).toString();
    this.form = isSingleBucket
      ? new SingleBucketForm(target, bucket, this.subject, prefixOfKeys)
      : new TransactionSubjects(requestForms, this.subject, loginScope ?? scope ?? scopeOfKeys(keys));
  }

  get nextSubject(): string {
    return this.form instanceof TransactionSubjects ? this.form.subject : this.form.buildMessage().subject;
  }

  /** The subject without its key prefix. Transactions that agree in it can share a request. */
  get subjectStem(): string {
    const { nextSubject, subject, form } = this;
    return form instanceof TransactionSubjects || nextSubject === subject ? nextSubject : `${subject}.`;
  }

  buildMessage(timeoutMs: number, session?: string): OutgoingMessage {
    if (this.isProbe) {
      this.probedSubject = this.nextSubject;
      if (this.target.requestForms.isDenied(this.probedSubject))
        throw new RingraftError('DENIED', `NATS refuses this user the publish to ${this.probedSubject}`);
    }
    return this.messageWithPayload(encodePublicRequest('KvTransactionRequest', this.requestFields(timeoutMs, session)));
  }

  messageWithPayload(payload: Buffer): OutgoingMessage {
    return { subject: this.nextSubject, payload, headers: this.isResent() ? resentHeaders : protobufHeaders };
  }

  requestFields(
    timeoutMs: number,
    session: string | undefined,
  ): Parameters<typeof encodePublicRequest<'KvTransactionRequest'>>[1] {
    if (session === undefined) this.requestId ??= generateRequestId();
    const { if: comparisons = [], do: successOps = [], else: failureOps = [], receipt } = this.transaction;
    const defaultBucket = this.form instanceof TransactionSubjects ? this.target.bucket : null;
    return {
      if: comparisons.map(({ bucket, key, is, revision, value, number }) => ({
        bucket: bucket ?? defaultBucket,
        key: keyBytes(key),
        is: is ?? null,
        revision: revision ?? null,
        value: value === undefined ? null : toBytes(value, 'value'),
        number: number ?? null,
      })),
      [successBranchKey]: successOps.map((work) => toPublicRequest(work, defaultBucket)),
      else: failureOps.map((work) => toPublicRequest(work, defaultBucket)),
      receipt:
        receipt === undefined
          ? null
          : {
              bucket: receipt.bucket ?? defaultBucket,
              key: keyBytes(receipt.key),
              value: toBytes(receipt.value, 'value'),
            },
      requestId: this.requestId ?? null,
      memorySession: session ?? null,
      timeoutMs,
    };
  }

  parseResponse(message: BusMessage): TransactionResult {
    const { subject } = this;
    const { bucket } = this.target;
    if (this.form instanceof TransactionSubjects) this.form.onPermitted();
    const { error, succeeded, results, receipt, receiptRevision } = decodeResponse(
      'KvTransactionAnswer',
      message,
      subject,
      true,
    );
    if (error) throw toRingraftError(error, bucket);
    if (this.transaction.receipt !== undefined && succeeded != null) {
      return {
        succeeded,
        results: [],
        ...(receipt != null && { receipt: asBuffer(receipt) }),
        ...(receiptRevision != null && { receiptRevision }),
      };
    }
    const executedOps = (succeeded ? this.transaction.do : this.transaction.else) ?? [];
    if (succeeded == null || (results?.length ?? 0) !== executedOps.length) {
      throw invalidResponseError(subject, `${results?.length ?? 0} results for ${executedOps.length} operations`, true);
    }
    return { succeeded, results: executedOps.map((work, index) => outcomeOf(work, results?.[index] ?? {}, bucket)) };
  }

  tryOtherForm(): boolean {
    if (this.probedSubject === undefined) return this.form.tryOtherForm();
    // The login may lack only the right to transactions, so other requests keep their form.
    this.target.requestForms.recordDeniedSubject(this.probedSubject);
    return false;
  }

  /** Adds advice to the denial of a transaction over several buckets. */
  withAdvice(error: unknown): unknown {
    return this.form instanceof TransactionSubjects ? this.form.withAdvice(error) : error;
  }

  /** The scope of another attempt with this receipt, over other keys, if the error says that it has used the request id. */
  earlierScopeIn(error: unknown): TransactionScope | undefined {
    const scope = isRingraftError(error, 'DENIED') ? error.fields.scope : undefined;
    return this.transaction.receipt !== undefined && typeof scope === 'string' ? parseScope(scope) : undefined;
  }

  /** A request for the outcome of that attempt. */
  outcomeQueryIn(scope: TransactionScope): TransactionApiCall {
    const { target, transaction, requestId } = this;
    const { bucket = target.bucket, key } = transaction.receipt as TransactionReceipt;
    const request = receiptProbe({ bucket, key }, isIdOfCall(requestId, transaction, target.bucket) ? 'call' : 'key');
    return new TransactionApiCall(target, request, { requestId }, scope);
  }
}
