/**
 * Sends calls on one key so that they take effect in order. They travel in as few messages as the login permits
 * (src/node/api/batches/key-batch.ts), one message at a time.
 *
 * Invariants:
 * 1. A call is sent only if each earlier one is settled or precedes it in the same message.
 * 2. A call is not sent again if it could then take effect after a later one.
 * 3. Once a write is given up with an unknown outcome, the writes that are sent later ask for a fence.
 * 4. A read with a sequence of the session is sent only in a form in which the shard remembers its result.
 */
import { isRingraftError, RingraftError, takeWhile } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  encodePublicRequest,
  isAllowedInTransaction,
  isSessionRefusal,
  keyBatchHeader,
} from '../../../protocol/wire/index.js';
import { OperationState } from '../../core/index.js';
import { protobufHeaders } from '../dual-form-call.js';
import type { AttemptHandler, RequestAttempt } from '../exchange/attempt.js';
import type { PendingKeyRequest, PendingRequest, RequestBatcher } from '../exchange/pending-request.js';
import { invalidResponseError } from '../responses.js';
import { type AutoBatcher, type AutoBatcherDeps, largeValueCooldownMs } from './auto-batcher.js';
import { BatchContents, batchFieldsOf, deliverResult, parseBatchResponse } from './batch-message.js';
import type { ApiBucketTarget } from './key-call.js';
import { validateKeyForm } from './key-request.js';

/** After a node has refused a key's batch, as nodes up to release 0.3 do, none is sent to the bucket for this long. */
export const keyBatchRefusalCooldownMs = 10_000;
/** Where order is not promised, the rest of a burst is sent at once after this many round trips, or it would time out. */
export const maxBestEffortRoundTrips = 16;
/** The round trips that a batch may spend on keeping its reads repeatable. */
const maxExtraRoundTrips = 4;
const keyBatchHeaders = { ...protobufHeaders, [keyBatchHeader]: 'true' };

type KeyRequests = readonly PendingKeyRequest[];
type OrderedBatchMessage = { readonly subject: string; readonly requests: KeyRequests };

const isWrite = ({ apiCall }: PendingKeyRequest): boolean => apiCall.isWrite;
const isPlainRead = ({ apiCall, session }: PendingKeyRequest): boolean => !apiCall.isWrite && session === undefined;
const isRememberedRead = (pending: PendingKeyRequest): boolean => !isWrite(pending) && !isPlainRead(pending);

export const isAbandoned = ({ isExecutedByNode, happened, call }: PendingRequest): boolean =>
  isExecutedByNode ? call?.mayApplyAgain === true : happened === 'unknown';

/**
 * A plain read cannot be repeated if it shares a message with a later write. If it costs few round trips, the message ends
 * before that write.
 */
function limitToRepeatable(dueRequests: KeyRequests): KeyRequests {
  const splitIndexes: number[] = [];
  let followsPlainRead = false;
  dueRequests.forEach((pending, index) => {
    if (isWrite(pending) && followsPlainRead) splitIndexes.push(index);
    if (!isRememberedRead(pending)) followsPlainRead = !isWrite(pending);
  });
  return splitIndexes.length > maxExtraRoundTrips ? dueRequests : dueRequests.slice(0, splitIndexes[0]);
}

export class SameKeyBatch implements RequestBatcher, AttemptHandler {
  /** The position of the first request that is not settled. */
  private firstUnsettled = 0;
  private isSendScheduled = false;
  private needsFence = false;
  private bestEffortRoundTrips = 0;
  /** The subjects that NATS has denied, or on which no node listens. */
  private readonly unusableSubjects = new Set<string>();
  private mayShareMessage = true;
  private readonly target: ApiBucketTarget;

  constructor(
    private readonly deps: AutoBatcherDeps,
    private readonly sharedBatcher: AutoBatcher,
    private readonly requests: KeyRequests,
  ) {
    this.target = sharedBatcher.target;
  }

  get isBlocked(): boolean {
    return this.requests.some(({ state }) => state === OperationState.Outgoing);
  }

  enqueue(): void {
    if (this.isSendScheduled) return;
    this.isSendScheduled = true;
    this.sharedBatcher.beforeFlush(this.sendDueRequests);
  }

  onSettled(pending: PendingKeyRequest): void {
    this.needsFence ||= isAbandoned(pending);
    this.enqueue();
  }

  onReadTooLarge(read: PendingKeyRequest, isRecorded: boolean): void {
    const { clock, exchange } = this.deps;
    this.target.hasLargeValuesUntilMs = clock.nowMs() + largeValueCooldownMs;
    const laterRequests = isRecorded ? this.requests.slice(this.requests.indexOf(read) + 1) : [];
    read.leaveSession();
    // Every copy of their messages has stopped at the read.
    for (const pending of laterRequests) {
      pending.endAllAttempts();
      if (!isWrite(pending)) pending.leaveSession();
      exchange.send(pending);
    }
  }

  isReadAfterOpenWrite(read: PendingKeyRequest): boolean {
    if (!isPlainRead(read)) return false;
    return this.requests
      .slice(0, this.requests.indexOf(read))
      .some((pending) => isWrite(pending) && !pending.isSettled);
  }

  private readonly sendDueRequests = (): void => {
    this.failOvertaken();
    this.isSendScheduled = false;
    const { clock, exchange } = this.deps;
    const dueRequests = this.dueRequests();
    if (dueRequests.length === 0) return;
    const nowMs = clock.nowMs();
    const areKeyBatchesSupported = nowMs >= this.target.keyBatchesRefusedUntilMs;
    for (const pending of dueRequests) pending.call.needsFence ||= this.needsFence && isWrite(pending);
    const isShared = this.mayShareMessage && this.sharedBatcher.tryShare(dueRequests, nowMs);
    this.mayShareMessage = false;
    if (isShared) return;
    const step = areKeyBatchesSupported
      ? this.largestPermittedMessage(limitToRepeatable(dueRequests))
      : this.plainBatchMessage(dueRequests);
    const head = dueRequests[0] as PendingKeyRequest;
    let unbatchedRequests = isWrite(head) ? [head] : takeWhile(dueRequests, isPlainRead);
    if (
      (!areKeyBatchesSupported || this.target.isLeaderless) &&
      ++this.bestEffortRoundTrips > maxBestEffortRoundTrips
    ) {
      unbatchedRequests = dueRequests;
      for (const pending of dueRequests)
        pending.sendThrough({
          enqueue: (_, atMs) => exchange.sendAlone(pending, atMs),
          onSettled: () => this.enqueue(),
        });
    } else if (
      step !== undefined &&
      step.requests.length > unbatchedRequests.length &&
      this.publish(step, areKeyBatchesSupported, nowMs)
    )
      return;
    for (const pending of unbatchedRequests) exchange.sendAlone(pending, nowMs);
    if (unbatchedRequests.length > 0) return;
    // The login or the node permits no form that keeps invariant 4.
    for (const pending of dueRequests) if (!isWrite(pending)) pending.leaveSession();
    this.enqueue();
  };

  /** Keeps invariant 2. A call with a session or a request id that may have been executed is deduplicated, so it cannot move. */
  private failOvertaken(): void {
    let isLaterDecided = false;
    let isLaterWritten = false;
    for (const pending of this.requests.slice(this.firstUnsettled).reverse()) {
      if (pending.batcher !== this) continue;
      const isOvertaken = isWrite(pending)
        ? isLaterDecided || (isLaterWritten && pending.happened === 'no')
        : isLaterWritten && isPlainRead(pending);
      // A write that is still in flight after a later call has ended was resent, and refused in its earlier attempt.
      const mayGetResponse = pending.state === OperationState.Sent && !(isWrite(pending) && isLaterDecided);
      if (isOvertaken && !pending.isSettled && !mayGetResponse) {
        const message =
          'the call got no result, and was not retried because a later call on its key has overtaken it; repeat it only if it should come after that call';
        pending.fail(pending.refusal ?? new RingraftError('BUSY', message));
      }
      isLaterDecided ||= pending.isExecutedByNode;
      isLaterWritten ||= isWrite(pending) && (pending.isExecutedByNode || pending.hasOpenAttempt);
    }
  }

  /** The requests that may go into the next message. */
  private dueRequests(): KeyRequests {
    while (this.requests[this.firstUnsettled]?.isSettled) this.firstUnsettled++;
    const head = this.requests[this.firstUnsettled];
    if (head?.state !== OperationState.Outgoing) return [];
    if (head.resultOverflowCount > 0) return [head];
    const contents = new BatchContents(this.deps.bus.maxPayloadBytes);
    let hasOpenRead = false;
    for (const pending of this.requests.slice(this.firstUnsettled)) {
      // A node sets only one fence, before the message's first write.
      if (pending.isSettled && isAbandoned(pending)) break;
      if (pending.isSettled) continue;
      // An earlier attempt of a read may still be executed and answered, so no write may pass it.
      if (pending.state === OperationState.Sent || (hasOpenRead && isWrite(pending))) break;
      if (pending.state === OperationState.Waiting || !contents.add(pending)) break;
      hasOpenRead ||= isPlainRead(pending) && pending.hasOpenAttempt;
    }
    return contents.requests;
  }

  /** Of the subjects that may be permitted, the one that carries the most requests. */
  private largestPermittedMessage(dueRequests: KeyRequests): OrderedBatchMessage | undefined {
    const { prefix, bucket, requestForms } = this.target;
    const { name, key } = (dueRequests[0] as PendingKeyRequest).apiCall;
    const isKeyRestricted = requestForms.isKeyRestricted(bucket);
    const sameOperation = takeWhile(
      dueRequests,
      (pending) => pending.apiCall.name === name && !isRememberedRead(pending),
    );
    const bodyFormStep = (operationName: string, requests: KeyRequests): OrderedBatchMessage => ({
      subject: `${prefix}.${operationName}.${bucket}`,
      requests,
    });
    const keyFormStep = (operationName: string, requests: KeyRequests): OrderedBatchMessage => {
      const baseSubject = `${prefix}.${operationName}.${bucket}`;
      const fittingRequests = takeWhile(requests, ({ apiCall }) => validateKeyForm(apiCall, baseSubject) === undefined);
      return { subject: `${baseSubject}.${key.toString()}`, requests: fittingRequests };
    };
    const transactionalRequests = (): KeyRequests =>
      takeWhile(dueRequests, ({ apiCall }) => isAllowedInTransaction(apiCall.name, apiCall.options));
    const candidates = [
      () => (isKeyRestricted ? keyFormStep(name, sameOperation) : bodyFormStep(name, sameOperation)),
      () => (isKeyRestricted ? bodyFormStep(name, sameOperation) : keyFormStep(name, sameOperation)),
      () => bodyFormStep('batch', dueRequests),
      () => keyFormStep('txn', this.target.isLeaderless ? [] : transactionalRequests()),
    ];
    let bestStep: OrderedBatchMessage | undefined;
    for (const candidate of candidates) {
      const step = candidate();
      if (this.mayUseSubject(step.subject) && step.requests.length > (bestStep?.requests.length ?? 0)) bestStep = step;
      if (bestStep?.requests.length === dueRequests.length) break;
    }
    return bestStep;
  }

  /** A node up to release 0.3 applies the writes of a plain batch in order, unless it has to retry one. */
  private plainBatchMessage(dueRequests: KeyRequests): OrderedBatchMessage | undefined {
    const subject = `${this.target.prefix}.batch.${this.target.bucket}`;
    return this.mayUseSubject(subject) ? { subject, requests: takeWhile(dueRequests, isWrite) } : undefined;
  }

  private mayUseSubject(subject: string): boolean {
    return !this.unusableSubjects.has(subject) && !this.target.requestForms.isDenied(subject);
  }

  /** Returns false if the bus refused the message. */
  private publish({ subject, requests }: OrderedBatchMessage, isKeyBatch: boolean, nowMs: number): boolean {
    const payload = encodePublicRequest(
      isKeyBatch ? 'KvKeyBatchRequest' : 'KvBatchRequest',
      batchFieldsOf(requests, nowMs),
    );
    const headers = isKeyBatch ? keyBatchHeaders : protobufHeaders;
    try {
      this.deps.exchange.publish({ subject, payload, headers }, requests, this, 1, nowMs);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
    for (const pending of requests.slice(0, Math.max(0, requests.findLastIndex(isWrite))))
      pending.markSentBeforeWrite();
    return true;
  }

  onResponse(attempt: RequestAttempt, message: BusMessage): boolean {
    const { clock, exchange } = this.deps;
    const { subject, requests } = attempt;
    const response = parseBatchResponse(message, subject, this.target.bucket);
    const results = response instanceof RingraftError ? [] : (response.results ?? []);
    if (results.length > 0 && results.length <= requests.length) {
      if (results.some(({ error }) => !error)) exchange.recordLatency(attempt);
      for (const [index, result] of results.entries()) deliverResult(exchange, attempt, index, result);
      // The node has not executed the operations whose results might not have fitted.
      for (const pending of requests.slice(results.length)) exchange.resendNow(pending, attempt);
      this.failOvertaken();
      return false;
    }
    const reason = `${results.length} results for ${requests.length} operations`;
    const error = response instanceof RingraftError ? response : invalidResponseError(subject, reason, true);
    const isUnsupported =
      error.code === 'BAD_REQUEST' && error.happened === 'no' && !(attempt.hasSession && isSessionRefusal(error));
    if (isUnsupported) this.target.keyBatchesRefusedUntilMs = clock.nowMs() + keyBatchRefusalCooldownMs;
    for (const pending of requests) {
      if (isUnsupported) exchange.resendNow(pending, attempt);
      else exchange.onRefusal(pending, attempt, error);
    }
    return false;
  }

  onUndelivered(attempt: RequestAttempt, error: RingraftError): void {
    const { exchange } = this.deps;
    const { prefix, bucket, requestForms } = this.target;
    const { subject, requests } = attempt;
    const { name, key } = (requests[0] as PendingKeyRequest).apiCall;
    const operationSubject = `${prefix}.${name}.${bucket}`;
    const keySubject = `${operationSubject}.${key.toString()}`;
    const isOperationSubject = subject === operationSubject || subject === keySubject;
    if (error.code !== 'DENIED') {
      // Nodes of release 0.1 do not listen on `txn`, and another NATS account may import only some subjects.
      if (!isOperationSubject) this.unusableSubjects.add(subject);
    } else if (subject === keySubject) this.unusableSubjects.add(subject);
    else if (subject === operationSubject) requestForms.recordBucketDenial(bucket, subject);
    else requestForms.recordDeniedSubject(subject);
    const isFinal =
      error.code !== 'DENIED' ||
      (isOperationSubject && !this.mayUseSubject(operationSubject) && !this.mayUseSubject(keySubject));
    for (const pending of requests) {
      if (isFinal) exchange.onRefusal(pending, attempt, error);
      else exchange.resendNow(pending, attempt, error);
    }
  }
}
