/**
 * Sends calls on one key so that they take effect in order. They travel in as few messages as the login permits
 * (src/gateway/api/batches/key-batch.ts), one message at a time.
 *
 * Invariants:
 * 1. A call is sent only if each earlier one is settled or precedes it in the same message.
 * 2. A call is not sent again if it could then take effect after a later one.
 * 3. Once a write is given up with an unknown outcome, the writes that are sent later ask for a fence.
 * 4. A read with a sequence of the session is sent only in a form in which the shard remembers its result.
 */
import { isRingraftError, RingraftError, takeWhile } from '../../../base/index.js';
import { OperationState } from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { encodePublicRequest, isSessionRefusal, keyBatchHeader } from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { protobufHeaders } from '../dual-form-call.js';
import type { AttemptHandler, RequestAttempt } from '../exchange/attempt.js';
import type { PendingKeyRequest, PendingRequest, RequestBatcher } from '../exchange/pending-request.js';
import { invalidResponseError } from '../responses.js';
import { type AutoBatcher, type AutoBatcherDeps, largeValueCooldownMs } from './auto-batcher.js';
import { BatchContents, batchFieldsOf, deliverResult, parseBatchResponse } from './batch-message.js';
import { isPlainRead, isWrite, KeyBatchForms, type KeyRequests, type OrderedBatchMessage } from './key-batch-forms.js';

/** In a leaderless bucket, the rest of a burst is sent at once after this many round trips, or it would time out. */
const maxBestEffortRoundTrips = 16;
const keyBatchHeaders = { ...protobufHeaders, [keyBatchHeader]: 'true' };

export const isAbandoned = ({ isExecutedByNode, happened, call }: PendingRequest): boolean =>
  isExecutedByNode ? call?.mayApplyAgain === true : happened === 'unknown';

export class SameKeyBatch implements RequestBatcher, AttemptHandler {
  /** The position of the first request that is not settled. */
  private firstUnsettled = 0;
  private isSendScheduled = false;
  private needsFence = false;
  private bestEffortRoundTrips = 0;
  private readonly forms: KeyBatchForms;
  protected mayShareMessage = true;
  /** A node has refused a whole message as invalid, as a leaderless bucket does on the subject of transactions. */
  private mustSendSingly = false;
  protected readonly target: ApiBucketTarget;

  constructor(
    protected readonly deps: AutoBatcherDeps,
    private readonly sharedBatcher: AutoBatcher,
    private readonly requests: KeyRequests,
  ) {
    this.target = sharedBatcher.target;
    this.forms = new KeyBatchForms(this.target);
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
    const dueRequests = this.dueRequests();
    if (dueRequests.length === 0) return;
    const nowMs = this.deps.clock.nowMs();
    for (const pending of dueRequests) pending.call.needsFence ||= this.needsFence && isWrite(pending);
    const isShared = this.mayShareMessage && this.sharedBatcher.tryShare(dueRequests, nowMs);
    this.mayShareMessage = false;
    if (isShared) return;
    if (this.target.isLeaderless && ++this.bestEffortRoundTrips > maxBestEffortRoundTrips)
      this.sendWithoutOrder(dueRequests, nowMs);
    else this.sendInOrder(dueRequests, nowMs);
  };

  protected sendInOrder(dueRequests: KeyRequests, nowMs: number): void {
    const head = dueRequests[0] as PendingKeyRequest;
    const unbatchedRequests = isWrite(head) ? [head] : takeWhile(dueRequests, isPlainRead);
    const message = this.mustSendSingly ? undefined : this.forms.messageFor(dueRequests);
    if (message !== undefined && message.requests.length > unbatchedRequests.length && this.publish(message, nowMs))
      return;
    for (const pending of unbatchedRequests) this.deps.exchange.sendAlone(pending, nowMs);
    if (unbatchedRequests.length > 0) return;
    // The login or the node permits no form that keeps invariant 4.
    for (const pending of dueRequests) if (!isWrite(pending)) pending.leaveSession();
    this.enqueue();
  }

  private sendWithoutOrder(dueRequests: KeyRequests, nowMs: number): void {
    const { exchange } = this.deps;
    for (const pending of dueRequests)
      pending.sendThrough({ enqueue: (_, atMs) => exchange.sendAlone(pending, atMs), onSettled: () => this.enqueue() });
    for (const pending of dueRequests) exchange.sendAlone(pending, nowMs);
  }

  /** Keeps invariant 2. A call with a session or a request id that may have been executed is deduplicated, so it cannot move. */
  protected failOvertaken(): void {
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

  /** Returns false if the bus refused the message. */
  private publish({ subject, requests }: OrderedBatchMessage, nowMs: number): boolean {
    const payload = encodePublicRequest('KvKeyBatchRequest', batchFieldsOf(requests, nowMs));
    try {
      this.deps.exchange.publish({ subject, payload, headers: keyBatchHeaders }, requests, this, 1, nowMs);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
    for (const pending of requests.slice(0, Math.max(0, requests.findLastIndex(isWrite))))
      pending.markSentBeforeWrite();
    return true;
  }

  onResponse(attempt: RequestAttempt, message: BusMessage): boolean {
    const { exchange } = this.deps;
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
    const isInvalid =
      error.code === 'BAD_REQUEST' && error.happened === 'no' && !(attempt.hasSession && isSessionRefusal(error));
    this.mustSendSingly ||= isInvalid;
    for (const pending of requests) {
      if (isInvalid) exchange.resendNow(pending, attempt);
      else exchange.onRefusal(pending, attempt, error);
    }
    return false;
  }

  onUndelivered(attempt: RequestAttempt, error: RingraftError): void {
    const { exchange } = this.deps;
    const hasOtherForm = this.forms.onUndelivered(attempt, error);
    for (const pending of attempt.requests) {
      if (hasOtherForm) exchange.resendNow(pending, attempt, error);
      else exchange.onRefusal(pending, attempt, error);
    }
  }
}
