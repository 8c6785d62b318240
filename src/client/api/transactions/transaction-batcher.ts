/**
 * Sends a batch of transactions so that they take effect in order: one request at a time, with as many transactions as
 * a subject covers. The node may stop early (routing/transactions/forwarded-batch.ts), and the rest is sent again.
 *
 * Invariants:
 * 1. A transaction is sent only if each earlier one is settled or precedes it in the same request.
 * 2. Once a transaction is given up with an unknown outcome, the later ones ask for a fence.
 */
import { asBuffer, isRingraftError, type RingraftError } from '../../../base/index.js';
import { maxPipelinedTransactions, OperationState } from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { encodePublicRequest } from '../../../protocol/wire/index.js';
import { hashTagLabelOf } from '../../core/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import type { AttemptHandler, RequestAttempt } from '../exchange/attempt.js';
import type { RequestBatcher } from '../exchange/pending-request.js';
import type { AutoBatcherDeps } from '../keys/auto-batcher.js';
import { isAbandoned } from '../keys/same-key-batch.js';
import { decodeResponse, toRingraftError } from '../responses.js';
import { batchOf, commonSubjectOf, type PendingTransaction, type TransactionApiCall } from './transaction-call.js';

const batchTimeoutFactor = 2;

/** An application has no cluster map. It knows only that keys with one hash tag share a shard. */
export function shardLabelOf(target: ApiBucketTarget | undefined, key: Buffer): string | undefined {
  if (target === undefined || target.isLeaderless) return undefined;
  const { prefix, bucket, requestForms } = target;
  const mayTransact = requestForms.isKeyRestricted(bucket) || !requestForms.isDenied(`${prefix}.txn.${bucket}`);
  return mayTransact ? hashTagLabelOf(bucket, key) : undefined;
}

export class TransactionBatcher implements RequestBatcher, AttemptHandler {
  /** The position of the first transaction that is not settled. */
  private firstUnsettled = 0;
  /** The limit for the next request: twice as many as the last one completed. */
  private maxBatchSize = maxPipelinedTransactions;
  /** False once a subject that was widened to cover several key prefixes has not reached a node. */
  private widensSubjects = true;
  private isSendScheduled = false;
  private needsFence = false;

  constructor(
    private readonly deps: AutoBatcherDeps,
    private readonly requests: readonly PendingTransaction[],
  ) {}

  enqueue(): void {
    if (this.isSendScheduled) return;
    this.isSendScheduled = true;
    this.deps.clock.defer(this.sendDueTransactions);
  }

  onSettled(): void {
    this.enqueue();
  }

  private readonly sendDueTransactions = (): void => {
    const { clock, exchange } = this.deps;
    this.isSendScheduled = false;
    let head = this.requests[this.firstUnsettled];
    for (; head?.isSettled; head = this.requests[++this.firstUnsettled]) this.needsFence ||= isAbandoned(head);
    if (head?.state !== OperationState.Outgoing) return;
    const nowMs = clock.nowMs();
    const dueRequests = this.dueRequests(head);
    for (const { call } of dueRequests) call.needsFence ||= this.needsFence;
    if (dueRequests.length > 1) this.publish(head.apiCall, dueRequests, nowMs);
    else {
      this.maxBatchSize = Math.max(2, this.maxBatchSize);
      exchange.sendAlone(head, nowMs);
    }
  };

  private dueRequests(head: PendingTransaction, widensSubjects = this.widensSubjects): PendingTransaction[] {
    const subjectOf = ({ apiCall }: PendingTransaction): string =>
      widensSubjects ? apiCall.subjectStem : apiCall.nextSubject;
    const subject = subjectOf(head);
    const dueRequests: PendingTransaction[] = [];
    for (const pending of this.requests.slice(this.firstUnsettled, this.firstUnsettled + this.maxBatchSize)) {
      // A node fences each key once in a request, so an abandoned transaction must precede all that it carries.
      if (pending.isSettled ? isAbandoned(pending) : subjectOf(pending) !== subject) break;
      if (!pending.isSettled) dueRequests.push(pending);
    }
    if (!widensSubjects) return dueRequests;
    const wideSubject = commonSubjectOf(dueRequests.map(({ apiCall }) => apiCall));
    return head.apiCall.target.requestForms.isDenied(wideSubject) ? this.dueRequests(head, false) : dueRequests;
  }

  private publish(head: TransactionApiCall, dueRequests: readonly PendingTransaction[], nowMs: number): void {
    try {
      const batch = batchOf(dueRequests, nowMs);
      const message = head.messageWithPayload(encodePublicRequest('KvTransactionRequest', { batch }));
      const subject = commonSubjectOf(dueRequests.map(({ apiCall }) => apiCall));
      this.deps.exchange.publish({ ...message, subject }, dueRequests, this, batchTimeoutFactor, nowMs);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // The request is too large, or one of its transactions is invalid.
      this.maxBatchSize = Math.floor(dueRequests.length / 2);
      this.enqueue();
    }
  }

  onResponse(attempt: RequestAttempt, message: BusMessage): boolean {
    const { target } = (attempt.requests[0] as PendingTransaction).apiCall;
    try {
      const { error, batch } = decodeResponse('KvTransactionAnswer', message, attempt.subject, true);
      if (error) throw toRingraftError(error, target.bucket);
      this.deliverResults(
        attempt,
        (batch ?? []).map((payload) => ({ ...message, payload: asBuffer(payload) })),
      );
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      for (const pending of attempt.awaitingRequests) this.deps.exchange.onRefusal(pending, attempt, error);
    }
    return false;
  }

  private deliverResults(attempt: RequestAttempt, results: readonly BusMessage[]): void {
    const { exchange } = this.deps;
    const requests = attempt.requests as readonly PendingTransaction[];
    let hasSucceeded = false;
    for (const [index, pending] of requests.entries()) {
      const result = results[index];
      if (pending.isSettled || result === undefined) continue;
      if (exchange.onResult(pending, attempt, () => pending.apiCall.parseResponse(result))) hasSucceeded = true;
      // Only the first one backs off. The others wait for it, or were merely not reached.
      if (index > 0 && pending.state === OperationState.BackingOff) exchange.send(pending);
    }
    if (hasSucceeded) exchange.recordLatency(attempt);
    for (const pending of attempt.awaitingRequests) {
      // Its result did not fit into the response.
      pending.endAttempt(attempt.id, 'unknown');
      exchange.send(pending);
    }
    const completedCount = requests.filter(({ isSettled }) => isSettled).length;
    this.maxBatchSize = Math.min(maxPipelinedTransactions, Math.max(1, 2 * completedCount));
  }

  onUndelivered(attempt: RequestAttempt, error: RingraftError): void {
    const { exchange } = this.deps;
    const { subject } = attempt;
    const requests = attempt.requests as readonly PendingTransaction[];
    const wasWidened = subject.endsWith('>') && requests.some(({ apiCall }) => apiCall.nextSubject !== subject);
    if (wasWidened) this.widensSubjects = false;
    if (wasWidened && error.code === 'DENIED') requests[0]?.apiCall.target.requestForms.recordDeniedSubject(subject);
    for (const pending of attempt.awaitingRequests) {
      if (error.code === 'DENIED' && (wasWidened || pending.apiCall.tryOtherForm()))
        exchange.resendNow(pending, attempt, error);
      else exchange.onRefusal(pending, attempt, error);
    }
  }
}
