/**
 * Lets independent transactions with one subject share a streamed batch, if they are due in one turn of the event loop while
 * many requests are in flight. `AutoBatcher` does the same for calls on single keys.
 *
 * Invariants:
 * 1. Each transaction keeps its own deadline, retries and outcome.
 * 2. One that may have been executed is resent alone, because the node must then look for its outcome first.
 */
import { asBuffer, isRingraftError, type RingraftError } from '../../../base/index.js';
import { OperationState } from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { encodePublicRequest } from '../../../protocol/wire/index.js';
import type { AttemptHandler, RequestAttempt } from '../exchange/attempt.js';
import type { RequestBatcher } from '../exchange/pending-request.js';
import { StreamingProbe } from '../exchange/streaming-probe.js';
import {
  type AutoBatcherDeps,
  maxBatchBytes,
  maxBatchedCallBytes,
  maxCallsPerBatch,
  streamedHeaders,
} from '../keys/auto-batcher.js';
import { decodeResponse, toRingraftError } from '../responses.js';
import { batchOf, type PendingTransaction } from './transaction-call.js';

/** A login for some keys has a subject for each key prefix. */
const maxProbedSubjects = 1000;

export class SharedTransactions implements RequestBatcher, AttemptHandler {
  private readonly probesBySubject = new Map<string, StreamingProbe>();
  /** The transactions to send at the end of this turn, by their subject. */
  private dueRequests = new Map<string, PendingTransaction[]>();

  constructor(private readonly deps: AutoBatcherDeps) {}

  enqueue(pending: PendingTransaction, nowMs: number): void {
    const subject = this.sharedSubjectOf(pending, nowMs);
    if (subject === undefined) {
      this.deps.exchange.sendAlone(pending, nowMs);
      return;
    }
    if (this.dueRequests.size === 0) this.deps.clock.defer(this.flush);
    if (this.dueRequests.get(subject)?.push(pending) === undefined) this.dueRequests.set(subject, [pending]);
  }

  get isGathering(): boolean {
    return this.dueRequests.size > 0;
  }

  /** Undefined if the transaction must be sent alone. */
  private sharedSubjectOf(pending: PendingTransaction, nowMs: number): string | undefined {
    const { apiCall, call, hasOpenAttempt, traceparent } = pending;
    if (!this.deps.exchange.sharedSends.isWorthWaiting || hasOpenAttempt || traceparent !== undefined) return undefined;
    if (!apiCall.hasSmallResult || call.bytes > maxBatchedCallBytes || call.isUrgent) return undefined;
    const subject = apiCall.nextSubject;
    const probe = this.probeOf(subject);
    if (probe.startsWithCall(nowMs)) this.publish(subject, [], nowMs);
    return probe.isVerified ? subject : undefined;
  }

  private probeOf(subject: string): StreamingProbe {
    const { probesBySubject } = this;
    let probe = probesBySubject.get(subject);
    if (probe !== undefined) return probe;
    if (probesBySubject.size >= maxProbedSubjects) probesBySubject.clear();
    probe = new StreamingProbe();
    probesBySubject.set(subject, probe);
    return probe;
  }

  private readonly flush = (): void => {
    const { dueRequests } = this;
    this.dueRequests = new Map();
    const nowMs = this.deps.clock.nowMs();
    for (const [subject, requests] of dueRequests) {
      let batch: PendingTransaction[] = [];
      let bytes = 0;
      for (const pending of requests) {
        // A call that has ended meanwhile was reported as not having happened.
        if (pending.state !== OperationState.Outgoing) continue;
        bytes += pending.call.bytes;
        if (batch.push(pending) < maxCallsPerBatch && bytes < maxBatchBytes) continue;
        this.send(subject, batch, nowMs);
        batch = [];
        bytes = 0;
      }
      this.send(subject, batch, nowMs);
    }
  };

  private send(subject: string, requests: readonly PendingTransaction[], nowMs: number): void {
    if (requests.length > 1 && this.publish(subject, requests, nowMs)) return;
    for (const pending of requests) this.deps.exchange.sendAlone(pending, nowMs);
  }

  /** Returns false if one of the transactions is invalid, or the bus refused the message. */
  private publish(subject: string, requests: readonly PendingTransaction[], nowMs: number): boolean {
    try {
      const payload = encodePublicRequest('KvTransactionRequest', { batch: batchOf(requests, nowMs) });
      this.deps.exchange.publish({ subject, payload, headers: streamedHeaders }, requests, this, 1, nowMs);
      return true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
  }

  onResponse(attempt: RequestAttempt, message: BusMessage): boolean {
    const { exchange } = this.deps;
    const { subject, requests } = attempt;
    let response: ReturnType<typeof decodeResponse<'KvTransactionAnswer'>>;
    try {
      response = decodeResponse('KvTransactionAnswer', message, subject, true);
      if (response.error) throw toRingraftError(response.error, '');
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      for (const pending of attempt.awaitingRequests as PendingTransaction[]) this.onRefusal(pending, attempt, error);
      return false;
    }
    const { batch, positions, more } = response;
    if (requests.length === 0) this.probeOf(subject).onResponse(attempt, more === true);
    let hasSucceeded = false;
    batch?.forEach((payload, index) => {
      const pending = requests[positions?.[index] ?? index] as PendingTransaction | undefined;
      if (pending === undefined || pending.isSettled) return;
      try {
        const result = pending.apiCall.parseResponse({ ...message, payload: asBuffer(payload) });
        hasSucceeded = exchange.onResult(pending, attempt, () => result);
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        if (error.code === 'TOO_LARGE') this.onRefusal(pending, attempt, error);
        else exchange.onRefusal(pending, attempt, error);
      }
    });
    if (hasSucceeded) exchange.recordLatency(attempt);
    return more === true;
  }

  onUndelivered(attempt: RequestAttempt, error: RingraftError): void {
    this.probeOf(attempt.subject).stop();
    for (const pending of attempt.awaitingRequests as PendingTransaction[]) this.onRefusal(pending, attempt, error);
  }

  /** The transaction may succeed alone where the batch has failed, unless the node is overloaded. */
  private onRefusal(pending: PendingTransaction, attempt: RequestAttempt, error: RingraftError): void {
    const { exchange } = this.deps;
    if (error.code === 'BUSY') {
      exchange.onRefusal(pending, attempt, error);
      return;
    }
    pending.sendThrough(undefined);
    exchange.resendNow(pending, attempt, error);
  }

  /** Called after a reconnect, which may be to another server and with other permissions. */
  stopStreaming(): void {
    this.probesBySubject.clear();
  }
}
