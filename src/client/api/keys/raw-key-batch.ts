/** Sends marked writes of one key in order. Only a raw batch carries their headers (src/gateway/api/batches/raw-batch.ts). */
import { type RingraftError, takeWhile } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  callOrderHeader,
  encodeRawBatch,
  formatCallOrder,
  type RawWrite,
  rawBatchHeader,
} from '../../../protocol/wire/index.js';
import type { RequestAttempt } from '../exchange/attempt.js';
import type { PendingKeyRequest } from '../exchange/pending-request.js';
import { invalidResponseError, parseError, parseObject } from '../responses.js';
import { nodeTimeoutMs } from '../timeouts.js';
import type { AutoBatcher, AutoBatcherDeps } from './auto-batcher.js';
import { deliverResult } from './batch-message.js';
import type { MarkedApiCall } from './marked-call.js';
import { SameKeyBatch } from './same-key-batch.js';

export type MarkedRequest = PendingKeyRequest & { readonly apiCall: MarkedApiCall };

const rawBatchHeaders = { [rawBatchHeader]: 'true' };

function toRawWrite({ apiCall, call, deadlineMs, session, sequence }: MarkedRequest, nowMs: number): RawWrite {
  const headers = apiCall.headersFor(nodeTimeoutMs(deadlineMs - nowMs), session?.format([sequence]));
  headers[callOrderHeader] = formatCallOrder([call]);
  return { op: apiCall.name as RawWrite['op'], headers, payload: apiCall.value };
}

export class RawKeyBatch extends SameKeyBatch {
  protected override mayShareMessage = false;
  /** Puts and deletes share a message on the subject of transactions, which a login or an account's imports may lack. */
  private mayMixOperations = true;

  constructor(
    deps: AutoBatcherDeps,
    sharedBatcher: AutoBatcher,
    writes: readonly MarkedRequest[],
    private readonly onWriteSettled: () => void,
  ) {
    super(deps, sharedBatcher, writes);
  }

  override onSettled(pending: PendingKeyRequest): void {
    super.onSettled(pending);
    this.onWriteSettled();
  }

  protected override sendInOrder(dueWrites: readonly MarkedRequest[], nowMs: number): void {
    const { name, key } = (dueWrites[0] as MarkedRequest).apiCall;
    const alike = takeWhile(dueWrites, ({ apiCall }) => apiCall.name === name);
    const mixed = takeWhile(dueWrites, ({ apiCall }) => this.mayMixOperations && apiCall.options.purge !== true);
    const [operation, writes] = mixed.length > alike.length ? ['txn', mixed] : [name, alike];
    const subject = `${this.target.prefix}.${operation}.${this.target.bucket}.${key.toString()}`;
    const payload = encodeRawBatch(writes.map((write) => toRawWrite(write, nowMs)));
    try {
      this.deps.exchange.publish({ subject, payload, headers: rawBatchHeaders }, writes, this, 1, nowMs);
    } catch (error) {
      for (const pending of writes) pending.fail(error as Error);
    }
  }

  override onResponse(attempt: RequestAttempt, message: BusMessage): boolean {
    const { exchange } = this.deps;
    const { subject, requests } = attempt;
    const error = parseError(message);
    const results: unknown = error === undefined ? parseObject(message.payload) : requests.map(() => ({ error }));
    if (Array.isArray(results) && results.length === requests.length) {
      if (error === undefined) exchange.recordLatency(attempt);
      for (const [index, result] of results.entries()) {
        // A get may wait for the time, which is missing if a sharded bucket has just taken the name.
        const time = (requests[index] as MarkedRequest).apiCall.marking.markers && { writtenAtMs: 0 };
        deliverResult(exchange, attempt, index, { ...time, ...result });
      }
      this.failOvertaken();
    } else {
      const invalid = invalidResponseError(subject, 'it does not have one result for each write', true);
      for (const pending of requests) exchange.onRefusal(pending, attempt, invalid);
    }
    return false;
  }

  override onUndelivered(attempt: RequestAttempt, error: RingraftError): void {
    const { exchange } = this.deps;
    const isMixed = attempt.subject.startsWith(`${this.target.prefix}.txn.`);
    if (isMixed) this.mayMixOperations = false;
    for (const pending of attempt.requests) {
      if (isMixed) exchange.resendNow(pending, attempt, error);
      else exchange.onRefusal(pending, attempt, error);
    }
  }
}
