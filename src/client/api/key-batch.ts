/**
 * Sends calls on one key so that they take effect in order. They travel in as few messages as the login permits
 * (src/node/api/key-batch.ts), one message at a time.
 *
 * Invariants:
 * 1. A call is sent only if each earlier one is settled or precedes it in the same message.
 * 2. A call is not sent again if it could then take effect after a later one.
 * 3. Once a write is given up with an unknown outcome, the writes that are sent later ask for a fence.
 */
import { isRingraftError, RingraftError, takeWhile } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { encodePublicRequest, isWithinTransactionRights, keyBatchHeader } from '../../protocol/wire/index.js';
import type { Attempt, AttemptHandler } from './attempt.js';
import type { AutoBatcherDeps } from './auto-batcher.js';
import { BatchContents, batchResponseIn, operationsOf, takeResult } from './batch-message.js';
import { protobufHeaders } from './form-call.js';
import type { Place } from './key-call.js';
import { unfitForKeyForm } from './key-request.js';
import { type Carrier, type PendingKeyRequest, type PendingRequest, RequestState } from './pending-request.js';
import { senseless } from './responses.js';

/** After a node has refused a key's batch, as nodes up to release 0.3 do, none is sent to the bucket for this long. */
export const unsupportedMs = 10_000;
/** Where order is not promised, the rest of a burst is sent at once after this many round trips, or it would time out. */
export const maxBestEffortSteps = 16;
/** The round trips that a batch may spend on keeping its reads repeatable. */
const maxExtraSteps = 4;
const keyBatchHeaders = { ...protobufHeaders, [keyBatchHeader]: 'true' };

type Requests = readonly PendingKeyRequest[];
type Step = { readonly subject: string; readonly requests: Requests };

const isWrite = ({ apiCall }: PendingKeyRequest): boolean => apiCall.isWrite;
export const isAbandoned = ({ isDecided, happened, call }: PendingRequest): boolean =>
  isDecided ? call?.mayRecur === true : happened === 'unknown';

/**
 * A read cannot be repeated if it shares a message with a later write. If it costs few round trips, the message ends
 * before that write.
 */
function keepingRepeatable(due: Requests): Requests {
  const ends = due.flatMap((pending, at) => (isWrite(pending) && due[at - 1]?.apiCall.isWrite === false ? [at] : []));
  return ends.length > maxExtraSteps ? due : due.slice(0, ends[0]);
}

export class KeyBatch implements Carrier, AttemptHandler {
  /** The position of the first request that is not settled. */
  private first = 0;
  private isDeferred = false;
  private needsFence = false;
  private bestEffortSteps = 0;
  /** The subjects that NATS has denied, or on which no node listens. */
  private readonly unusable = new Set<string>();
  /** The number of each request's attempts that a node may execute. It can still fall after the call has ended. */
  private readonly executable = new Map<PendingRequest, number>();

  constructor(
    private readonly deps: AutoBatcherDeps,
    private readonly place: Place,
    private readonly requests: Requests,
  ) {}

  get isBlocked(): boolean {
    return this.requests.some(({ state }) => state === RequestState.Gathered);
  }

  take(): void {
    if (this.isDeferred) return;
    this.isDeferred = true;
    this.deps.clock.defer(this.advance);
  }

  onSettled(pending: PendingKeyRequest): void {
    this.needsFence ||= isAbandoned(pending);
    this.take();
  }

  private readonly advance = (): void => {
    this.failOvertaken();
    this.isDeferred = false;
    const { clock, exchange } = this.deps;
    const due = this.due();
    if (due.length === 0) return;
    const nowMs = clock.nowMs();
    const isSupported = nowMs >= this.place.keyBatchesDueMs;
    for (const pending of due) {
      pending.isRepeatable = pending.apiCall.isRepeatable;
      pending.call.needsFence ||= this.needsFence && isWrite(pending);
    }
    const step = isSupported ? this.longestStep(keepingRepeatable(due)) : this.plainStep(due);
    const reads = takeWhile(due, (pending) => !isWrite(pending));
    let alone = reads.length > 0 ? reads : due.slice(0, 1);
    if ((!isSupported || this.place.isLeaderless) && ++this.bestEffortSteps > maxBestEffortSteps) {
      alone = due;
      for (const pending of due)
        pending.carrier = { take: (_, atMs) => exchange.sendAlone(pending, atMs), onSettled: () => this.take() };
    } else if (step !== undefined && step.requests.length > alone.length && this.publish(step, isSupported, nowMs))
      return;
    this.countAttempt(alone, 1);
    for (const pending of alone) exchange.sendAlone(pending, nowMs);
  };

  private countAttempt(requests: readonly PendingRequest[], change: 1 | -1): void {
    for (const pending of requests) this.executable.set(pending, (this.executable.get(pending) ?? 0) + change);
  }

  /** Keeps invariant 2. A write with a request id that may have been executed is deduplicated, so it cannot move. */
  private failOvertaken(): void {
    let isLaterDecided = false;
    let isLaterWritten = false;
    for (const pending of this.requests.slice(this.first).reverse()) {
      if (pending.carrier !== this) continue;
      const isOvertaken = isWrite(pending)
        ? isLaterDecided || (isLaterWritten && pending.happened === 'no')
        : isLaterWritten;
      // A write that is still in flight after a later call has ended was resent, and refused in its earlier attempt.
      const mayBeAnswered = pending.state === RequestState.Sent && !(isWrite(pending) && isLaterDecided);
      if (isOvertaken && !pending.isSettled && !mayBeAnswered) {
        const message =
          'the call got no result, and was not retried because a later call on its key has overtaken it; repeat it only if it should come after that call';
        this.deps.exchange.fail(pending, pending.refusal ?? new RingraftError('BUSY', message));
      }
      isLaterDecided ||= pending.isDecided;
      const mayLand = pending.happened === 'unknown' && this.executable.get(pending) !== 0;
      isLaterWritten ||= isWrite(pending) && (pending.isDecided || mayLand);
    }
  }

  /** The requests that may go into the next message. */
  private due(): Requests {
    while (this.requests[this.first]?.isSettled) this.first++;
    const head = this.requests[this.first];
    if (head?.state !== RequestState.Gathered) return [];
    if (head.overflows > 0) return [head];
    const contents = new BatchContents(this.deps.bus.maxPayloadBytes);
    let hasOpenRead = false;
    for (const pending of this.requests.slice(this.first)) {
      // A node sets only one fence, before the message's first write.
      if (pending.isSettled && isAbandoned(pending)) break;
      if (pending.isSettled) continue;
      // An earlier attempt of a read may still be executed and answered, so no write may pass it.
      if (pending.state === RequestState.Sent || (hasOpenRead && isWrite(pending))) break;
      if (pending.state === RequestState.Waiting || !contents.add(pending)) break;
      hasOpenRead ||= !isWrite(pending) && (pending.awaited !== 0 || pending.isUncertain);
    }
    return contents.requests;
  }

  /** Of the subjects that may be permitted, the one that carries the most requests. */
  private longestStep(due: Requests): Step | undefined {
    const { prefix, bucket, forms } = this.place;
    const { name, operation } = (due[0] as PendingKeyRequest).apiCall.request;
    const isLimited = forms.isLimited(bucket);
    const same = takeWhile(due, ({ apiCall }) => apiCall.request.name === name);
    const inBody = (verb: string, requests: Requests): Step => ({ subject: `${prefix}.${verb}.${bucket}`, requests });
    const inSubject = (verb: string, requests: Requests): Step => {
      const root = `${prefix}.${verb}.${bucket}`;
      const fitting = takeWhile(requests, ({ apiCall }) => unfitForKeyForm(apiCall.request, root) === undefined);
      return { subject: `${root}.${operation.key.toString()}`, requests: fitting };
    };
    const transactional = (): Requests =>
      takeWhile(due, ({ apiCall: { request } }) => isWithinTransactionRights(request.name, request.options));
    const candidates = [
      () => (isLimited ? inSubject(name, same) : inBody(name, same)),
      () => (isLimited ? inBody(name, same) : inSubject(name, same)),
      () => inBody('batch', due),
      () => inSubject('txn', this.place.isLeaderless ? [] : transactional()),
    ];
    let best: Step | undefined;
    for (const candidate of candidates) {
      const step = candidate();
      if (this.mayUse(step.subject) && step.requests.length > (best?.requests.length ?? 0)) best = step;
      if (best?.requests.length === due.length) break;
    }
    return best;
  }

  /** A node up to release 0.3 applies the writes of a plain batch in order, unless it has to retry one. */
  private plainStep(due: Requests): Step | undefined {
    const subject = `${this.place.prefix}.batch.${this.place.bucket}`;
    return this.mayUse(subject) ? { subject, requests: takeWhile(due, isWrite) } : undefined;
  }

  private mayUse(subject: string): boolean {
    return !this.unusable.has(subject) && !this.place.forms.isRefused(subject);
  }

  /** Returns false if the bus refused the message. */
  private publish({ subject, requests }: Step, isKeyBatch: boolean, nowMs: number): boolean {
    const ops = operationsOf(requests, nowMs);
    const payload = encodePublicRequest(isKeyBatch ? 'KvKeyBatchRequest' : 'KvBatchRequest', { ops });
    const headers = isKeyBatch ? keyBatchHeaders : protobufHeaders;
    try {
      this.deps.exchange.publish({ subject, payload, headers }, requests, this, 1, nowMs);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
    this.countAttempt(requests, 1);
    for (const pending of requests.slice(0, requests.findLastIndex(isWrite))) pending.isRepeatable &&= isWrite(pending);
    return true;
  }

  onResponse(attempt: Attempt, message: BusMessage): boolean {
    const { clock, exchange } = this.deps;
    const { subject, requests } = attempt;
    const response = batchResponseIn(message, subject, this.place.bucket);
    const results = response instanceof RingraftError ? [] : (response.results ?? []);
    if (results.length > 0 && results.length <= requests.length) {
      if (results.some(({ error }) => !error)) exchange.noteDelay(attempt);
      results.forEach((result, at) => void takeResult(exchange, attempt, at, result));
      // The node has not executed the operations whose results might not have fitted.
      this.countAttempt(requests.slice(results.length), -1);
      for (const pending of attempt.awaiting) exchange.redirect(pending);
      this.failOvertaken();
      return false;
    }
    const why = `${results.length} results for ${requests.length} operations`;
    const error = response instanceof RingraftError ? response : senseless(subject, why, true);
    const isUnsupported = error.code === 'BAD_REQUEST' && error.happened === 'no';
    if (error.happened === 'no') this.countAttempt(requests, -1);
    if (isUnsupported) this.place.keyBatchesDueMs = clock.nowMs() + unsupportedMs;
    for (const pending of attempt.awaiting) {
      if (isUnsupported) exchange.redirect(pending);
      else exchange.onRefusal(pending, attempt, error);
    }
    return false;
  }

  onUndelivered(attempt: Attempt, error: RingraftError): void {
    const { exchange } = this.deps;
    const { prefix, bucket, forms } = this.place;
    const { subject, requests } = attempt;
    const { name, operation } = (requests[0] as PendingKeyRequest).apiCall.request;
    const own = `${prefix}.${name}.${bucket}`;
    const ownWithKey = `${own}.${operation.key.toString()}`;
    const isOwn = subject === own || subject === ownWithKey;
    if (error.happened === 'no') this.countAttempt(requests, -1);
    if (error.code !== 'DENIED') {
      // Nodes of release 0.1 do not listen on `txn`, and another NATS account may import only some subjects.
      if (!isOwn) this.unusable.add(subject);
    } else if (subject === ownWithKey) this.unusable.add(subject);
    else if (subject === own) forms.noteRefusal(bucket, subject);
    else forms.noteRefusedSubject(subject);
    const isFinal = error.code !== 'DENIED' || (isOwn && !this.mayUse(own) && !this.mayUse(ownWithKey));
    for (const pending of attempt.awaiting) {
      if (isFinal) exchange.onRefusal(pending, attempt, error);
      else exchange.redirect(pending, error);
    }
  }
}
