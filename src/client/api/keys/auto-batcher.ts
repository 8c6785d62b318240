/**
 * Lets calls on different keys of one bucket share a `batch` request: the calls of a bulk call always, and single calls and
 * the batches of hot keys while many are in flight. A message costs NATS, TLS and the node several times more than an
 * operation in it. Single calls wait for `SharedSends`. The others leave at the end of the turn, and take those along.
 *
 * Invariants:
 * 1. Each call keeps its own deadline, retries and outcome.
 * 2. Single calls share only streamed batches (src/gateway/api/batches/streamed-batch.ts), in which a slow key delays no other.
 * 3. Batches are streamed only after a probe has shown that they can be (streaming-probe.ts).
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { OperationState } from '../../../protocol/calls/index.js';
import type { BusMessage, BusRuntime } from '../../../protocol/transport/index.js';
import { encodePublicRequest, isSessionRefusal, streamedHeader } from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { protobufHeaders } from '../dual-form-call.js';
import type { AttemptHandler, RequestAttempt } from '../exchange/attempt.js';
import type { Exchange } from '../exchange/exchange.js';
import type { PendingKeyRequest, RequestBatcher } from '../exchange/pending-request.js';
import { type GatheringBatcher, minRemainingMsToWait } from '../exchange/shared-sends.js';
import { StreamingProbe } from '../exchange/streaming-probe.js';
import { invalidResponseError } from '../responses.js';
import { BatchContents, batchFieldsOf, deliverResult, parseBatchResponse } from './batch-message.js';

/** After a value did not fit into a batch, the bucket's reads are not streamed for this long. */
export const largeValueCooldownMs = 10_000;
/** The limits for single calls. A larger request gains nothing from sharing a message. */
export const maxCallsPerBatch = 128;
export const maxBatchBytes = 32 * 1024;
export const maxBatchedCallBytes = 4096;
/** For the batches of a bulk call that exceed those limits. A copy of writes in a session is only answered, not applied. */
const largeBatchTimeoutFactor = ({ session }: PendingKeyRequest): number => (session === undefined ? 4 : 2);
export const streamedHeaders = { ...protobufHeaders, [streamedHeader]: 'true' };

export type AutoBatcherDeps = Pick<BusRuntime, 'bus' | 'clock'> & { readonly exchange: Exchange };

export class AutoBatcher implements RequestBatcher, GatheringBatcher, AttemptHandler {
  private readonly subject: string;
  private readonly streamingProbe = new StreamingProbe();
  private noStreamedReadsUntilMs = Number.NEGATIVE_INFINITY;
  /** The batches that have not been sent, by their bulk call. */
  private pendingBatches = new Map<object | undefined, BatchContents[]>();
  private dueKeyBatches: (() => void)[] = [];
  private isFlushScheduled = false;

  constructor(
    private readonly deps: AutoBatcherDeps,
    readonly target: ApiBucketTarget,
  ) {
    this.subject = `${target.prefix}.batch.${target.bucket}`;
  }

  enqueue(pending: PendingKeyRequest, nowMs: number): void {
    if (this.mayBatch(pending, nowMs)) this.addToBatch(pending, nowMs);
    else this.deps.exchange.sendAlone(pending, nowMs);
  }

  /** Runs the action at the end of this turn, in time for `tryShare`. */
  beforeFlush(action: () => void): void {
    this.dueKeyBatches.push(action);
    this.scheduleFlush();
  }

  /**
   * Puts consecutive calls on one key into the shared message. A node does not stop a streamed batch when its values grow
   * too large for the response, so a read before a write must be one that the session remembers, which is small.
   */
  tryShare(requests: readonly PendingKeyRequest[], nowMs: number): boolean {
    if (this.target.isLeaderless !== false) return false;
    const lastWriteIndex = requests.findLastIndex(({ apiCall }) => apiCall.isWrite);
    const mayShare = (pending: PendingKeyRequest, index: number): boolean =>
      (index > lastWriteIndex || pending.session !== undefined) &&
      pending.call.bulkGroup === undefined &&
      this.mayBatch(pending, nowMs);
    if (requests.length > maxCallsPerBatch || !requests.every(mayShare)) return false;
    const batches = this.batchesOf(undefined);
    if (batches.at(-1)?.addAll(requests)) return true;
    const batch = new BatchContents(this.deps.bus.maxPayloadBytes, maxCallsPerBatch, maxBatchBytes);
    return batch.addAll(requests) && batches.push(batch) > 0;
  }

  get gatheredCount(): number {
    let count = 0;
    for (const batches of this.pendingBatches.values()) for (const { requests } of batches) count += requests.length;
    return count;
  }

  private mayBatch(pending: PendingKeyRequest, nowMs: number): boolean {
    const { apiCall, call, wasSent, traceparent, resultOverflowCount } = pending;
    const { requestForms, bucket } = this.target;
    const isBulk = call.bulkGroup !== undefined;
    if (!isBulk) {
      const mustResendAlone = wasSent && (pending.refusal?.code !== 'BUSY' || resultOverflowCount > 0);
      if (!this.deps.exchange.sharedSends.isWorthWaiting || mustResendAlone || traceparent !== undefined) return false;
      // A read without an order could meet a write of its key, and the node would chain them against their sequences.
      if (Array.isArray(call.access)) return false;
      if (!apiCall.hasSmallResult || apiCall.bytes > maxBatchedCallBytes) return false;
    }
    if (call.isUrgent || requestForms.isKeyRestricted(bucket) || requestForms.isDenied(this.subject)) return false;
    if (this.streamingProbe.startsWithCall(nowMs)) this.publish([], true, nowMs);
    return isBulk ? resultOverflowCount < (apiCall.isWrite ? 1 : 2) : this.mayStream(pending, nowMs);
  }

  private mayStream({ apiCall }: PendingKeyRequest, nowMs: number): boolean {
    return (
      this.streamingProbe.isVerified &&
      apiCall.hasSmallResult &&
      (apiCall.isWrite || nowMs >= this.noStreamedReadsUntilMs)
    );
  }

  private scheduleFlush(): void {
    if (!this.isFlushScheduled) this.deps.clock.defer(this.flush);
    this.isFlushScheduled = true;
  }

  private batchesOf(bulkGroup: object | undefined): BatchContents[] {
    let batches = this.pendingBatches.get(bulkGroup);
    if (batches !== undefined) return batches;
    batches = [];
    this.pendingBatches.set(bulkGroup, batches);
    return batches;
  }

  private addToBatch(pending: PendingKeyRequest, nowMs: number): void {
    const { bus, exchange } = this.deps;
    const { bulkGroup, timeoutMs } = pending.call;
    exchange.sharedSends.schedule(this);
    if (bulkGroup !== undefined || pending.deadlineMs - nowMs < minRemainingMsToWait) this.scheduleFlush();
    const batches = this.batchesOf(bulkGroup);
    // In a batch with one response, a call must not wait for another with a longer timeout.
    const lastBatch = bulkGroup
      ? batches.findLast(({ requests }) => requests[0]?.timeoutMs === timeoutMs)
      : batches.at(-1);
    if (lastBatch?.add(pending)) return;
    const batch = bulkGroup
      ? new BatchContents(bus.maxPayloadBytes)
      : new BatchContents(bus.maxPayloadBytes, maxCallsPerBatch, maxBatchBytes);
    batch.add(pending);
    batches.push(batch);
  }

  private readonly flush = (): void => {
    const { dueKeyBatches } = this;
    this.dueKeyBatches = [];
    for (const sendKeyBatch of dueKeyBatches) sendKeyBatch();
    this.isFlushScheduled = false;
    if (this.dueKeyBatches.length > 0) this.scheduleFlush();
    this.sendGathered();
  };

  sendGathered(): void {
    const { clock, exchange } = this.deps;
    const { pendingBatches } = this;
    this.pendingBatches = new Map();
    const nowMs = clock.nowMs();
    for (const [bulk, batches] of pendingBatches) {
      for (const batch of batches) {
        // A call that has ended meanwhile was reported as not having happened.
        const requests = batch.requests.filter(({ state }) => state === OperationState.Outgoing);
        const isStreamed = requests.every((pending) => this.mayStream(pending, nowMs));
        if (requests.length > 1 && (isStreamed || bulk) && this.publish(requests, isStreamed, nowMs)) continue;
        for (const pending of requests) {
          if (pending.batcher === this) exchange.sendAlone(pending, nowMs);
          else exchange.send(pending);
        }
      }
    }
  }

  /** Returns false if the bus refused the message. */
  private publish(requests: readonly PendingKeyRequest[], isStreamed: boolean, nowMs: number): boolean {
    const payload = encodePublicRequest('KvBatchRequest', batchFieldsOf(requests, nowMs));
    const message = { subject: this.subject, payload, headers: isStreamed ? streamedHeaders : protobufHeaders };
    const [head] = requests;
    const isLarge = head?.call.bulkGroup && (requests.length > maxCallsPerBatch || payload.length > maxBatchBytes);
    try {
      this.deps.exchange.publish(message, requests, this, isLarge ? largeBatchTimeoutFactor(head) : 1, nowMs);
      return true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
  }

  onResponse(attempt: RequestAttempt, message: BusMessage): boolean {
    const { clock, exchange } = this.deps;
    const { requests } = attempt;
    const response = parseBatchResponse(message, this.subject, this.target.bucket);
    if (response instanceof RingraftError) return this.failBatch(attempt, response);
    const { positions, more } = response;
    const results = response.results ?? [];
    if (requests.length === 0) this.streamingProbe.onResponse(attempt, more === true);
    else if (!positions?.length && results.length !== requests.length) {
      const reason = `${results.length} results for ${requests.length} operations`;
      return this.failBatch(attempt, invalidResponseError(this.subject, reason, true));
    }
    if (results.some(({ error }) => !error)) exchange.recordLatency(attempt);
    results.forEach((result, index) => {
      if (result.error?.code === 'TOO_LARGE' && result.error.option !== 'session')
        this.noStreamedReadsUntilMs = clock.nowMs() + largeValueCooldownMs;
      deliverResult(exchange, attempt, positions?.[index] ?? index, result);
    });
    return more === true;
  }

  onUndelivered(attempt: RequestAttempt, error: RingraftError): void {
    this.streamingProbe.stop();
    if (error.code !== 'DENIED') {
      this.failBatch(attempt, error);
      return;
    }
    const { requestForms, bucket } = this.target;
    // Most likely the login is limited to some keys, and each call of a bulk call would be denied in the body form too.
    if (attempt.requests[0]?.call?.bulkGroup) requestForms.recordBucketDenial(bucket, this.subject);
    else requestForms.recordDeniedSubject(this.subject);
    for (const pending of attempt.requests) this.deps.exchange.resendNow(pending, attempt, error);
  }

  /** A single call is sent again alone, which may succeed where the batch has failed, unless the node is overloaded. */
  private failBatch(attempt: RequestAttempt, error: RingraftError): false {
    const { exchange } = this.deps;
    for (const pending of attempt.requests) {
      if (pending.call?.bulkGroup === undefined && !isSessionRefusal(error) && error.code !== 'BUSY')
        exchange.resendNow(pending, attempt, error);
      else exchange.onRefusal(pending, attempt, error);
    }
    return false;
  }

  /** Called after a reconnect, which may be to another server and with other permissions. */
  stopStreaming(): void {
    this.streamingProbe.stop(Number.NEGATIVE_INFINITY);
  }
}
