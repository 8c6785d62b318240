/**
 * Sends a batch of transactions so that they take effect in order: one request at a time, with as many transactions as
 * share its subject. The node may stop early (routing/transactions/forwarded-batch.ts), and the rest is sent again.
 *
 * Invariants:
 * 1. A transaction is sent only if each earlier one is settled or precedes it in the same request.
 * 2. Once a transaction is given up with an unknown outcome, the later ones ask for a fence.
 */
import { asBuffer, isRingraftError, type RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { encodePublicRequest } from '../../protocol/wire/index.js';
import { maxPipelinedTransactions, type TransactionCall } from '../core/index.js';
import type { Attempt, AttemptHandler } from './attempt.js';
import type { AutoBatcherDeps } from './auto-batcher.js';
import { isAbandoned, maxBestEffortSteps, unsupportedMs } from './key-batch.js';
import { type Carrier, type PendingRequest, RequestState } from './pending-request.js';
import { decodeAnswer, errorOf } from './responses.js';
import { nodeTimeMs } from './times.js';
import type { TransactionApiCall } from './transaction-call.js';

export type PendingTransaction = PendingRequest & {
  readonly apiCall: TransactionApiCall;
  readonly call: TransactionCall;
};

export class TransactionCarrier implements Carrier, AttemptHandler {
  /** The position of the first transaction that is not settled. */
  private first = 0;
  /** The limit for the next request: twice as many as the last one completed. */
  private maxCount = maxPipelinedTransactions;
  private isDeferred = false;
  private needsFence = false;
  private stepsWithoutSupport = 0;

  constructor(
    private readonly deps: AutoBatcherDeps,
    private readonly requests: readonly PendingTransaction[],
  ) {}

  take(): void {
    if (this.isDeferred) return;
    this.isDeferred = true;
    this.deps.clock.defer(this.advance);
  }

  onSettled(): void {
    this.take();
  }

  private readonly advance = (): void => {
    const { clock, exchange } = this.deps;
    this.isDeferred = false;
    let head = this.requests[this.first];
    for (; head?.isSettled; head = this.requests[++this.first]) this.needsFence ||= isAbandoned(head);
    if (head?.state !== RequestState.Gathered) return;
    const nowMs = clock.nowMs();
    const isSupported = nowMs >= head.apiCall.place.keyBatchesDueMs;
    if (!isSupported && ++this.stepsWithoutSupport > maxBestEffortSteps) {
      for (const pending of this.requests.slice(this.first)) {
        pending.carrier = undefined;
        exchange.send(pending);
      }
      return;
    }
    const due = isSupported ? this.due(head.apiCall.nextSubject) : [head];
    for (const { call } of due) call.needsFence ||= this.needsFence;
    if (due.length > 1) this.publish(head.apiCall, due, nowMs);
    else {
      this.maxCount = Math.max(2, this.maxCount);
      exchange.sendAlone(head, nowMs);
    }
  };

  private due(subject: string): PendingTransaction[] {
    const due: PendingTransaction[] = [];
    for (const pending of this.requests.slice(this.first, this.first + this.maxCount)) {
      // A node fences each key once in a request, so an abandoned transaction must precede all that it carries.
      if (pending.isSettled ? isAbandoned(pending) : pending.apiCall.nextSubject !== subject) break;
      if (!pending.isSettled) due.push(pending);
    }
    return due;
  }

  private publish(head: TransactionApiCall, due: readonly PendingTransaction[], nowMs: number): void {
    try {
      const batch = due.map(({ apiCall, deadlineMs }) => apiCall.fields(nodeTimeMs(deadlineMs - nowMs)));
      const message = head.messageWith(encodePublicRequest('KvTransactionRequest', { batch }));
      this.deps.exchange.publish(message, due, this, head.timeoutFactor, nowMs);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // The request is too large, or one of its transactions is invalid.
      this.maxCount = Math.floor(due.length / 2);
      this.take();
    }
  }

  onResponse(attempt: Attempt, message: BusMessage): boolean {
    const { clock, exchange } = this.deps;
    const { place } = (attempt.requests[0] as PendingTransaction).apiCall;
    try {
      const { error, batch } = decodeAnswer('KvTransactionAnswer', message, attempt.subject, true);
      if (error) throw errorOf(error, place.bucket);
      this.takeResults(
        attempt,
        (batch ?? []).map((payload) => ({ ...message, payload: asBuffer(payload) })),
      );
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // Nodes up to release 0.3 refuse the unknown field. Later ones refuse only single transactions of a batch.
      const isUnsupported = error.code === 'BAD_REQUEST' && error.happened === 'no';
      if (isUnsupported) place.keyBatchesDueMs = clock.nowMs() + unsupportedMs;
      for (const pending of attempt.awaiting) {
        if (isUnsupported) exchange.redirect(pending);
        else exchange.onRefusal(pending, attempt, error);
      }
    }
    return false;
  }

  private takeResults(attempt: Attempt, results: readonly BusMessage[]): void {
    const { exchange } = this.deps;
    const requests = attempt.requests as readonly PendingTransaction[];
    for (const [at, pending] of requests.entries()) {
      const result = results[at];
      if (pending.isSettled || result === undefined) continue;
      exchange.onResult(pending, attempt, () => pending.apiCall.read(result));
      // Only the first one backs off. The others wait for it, or were merely not reached.
      if (at > 0 && pending.state === RequestState.BackingOff) exchange.send(pending);
    }
    for (const pending of attempt.awaiting) {
      // Its result did not fit into the response.
      pending.isUncertain = true;
      exchange.redirect(pending);
    }
    const completed = requests.filter(({ isSettled }) => isSettled).length;
    this.maxCount = Math.min(maxPipelinedTransactions, Math.max(1, 2 * completed));
  }

  onUndelivered(attempt: Attempt, error: RingraftError): void {
    const { exchange } = this.deps;
    for (const pending of attempt.awaiting) {
      if (error.code === 'DENIED' && pending.apiCall.tryOtherForm()) exchange.redirect(pending, error);
      else exchange.onRefusal(pending, attempt, error);
    }
  }
}
