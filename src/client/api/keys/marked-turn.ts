/**
 * Runs the marked calls that have their turn on one key, in steps. No batch carries a marked get, so a burst of puts and
 * gets would take a round trip for each call.
 *
 * But all calls of a turn were made before any of them is sent. So once a get has been served, each later one may take
 * effect directly after the last successful call, and its result follows from that call without a request.
 *
 * Invariants:
 * 1. A step starts when all earlier calls are settled.
 * 2. A step of writes passes a get only if the get's result is certain to follow from theirs.
 * 3. The writes that follow one with an unknown outcome ask for a fence.
 */
import { takeWhile } from '../../../base/index.js';
import { Mark } from '../../../protocol/wire/index.js';
import type { PendingRequest, RequestBatcher } from '../exchange/pending-request.js';
import type { AutoBatcher, AutoBatcherDeps } from './auto-batcher.js';
import { isWrite } from './key-batch-forms.js';
import { ignoresMarkers, type MarkedApiCall, type MarkedResult } from './marked-call.js';
import { type MarkedRequest, RawKeyBatch } from './raw-key-batch.js';
import { isAbandoned } from './same-key-batch.js';

export class MarkedTurn implements RequestBatcher {
  /** The position of the first request that is not settled, and the end of its step. */
  private position = 0;
  private stepEnd = 0;
  /** What a get would return at `position`, if that is known. */
  private current: MarkedResult | undefined;
  /** What a get finds after a delete. Undefined while the results of writes do not tell all that a get returns. */
  private deletionKind: 'missing' | 'marker' | undefined;
  private needsFence = false;
  private isAdvanceScheduled = false;

  constructor(
    private readonly deps: AutoBatcherDeps,
    private readonly sharedBatcher: AutoBatcher,
    private readonly requests: readonly MarkedRequest[],
  ) {}

  start(): void {
    const session = this.sharedBatcher.target.sessions.withCapacityFor(this.requests.length);
    for (const pending of this.requests) {
      if (isWrite(pending)) pending.joinSession(session);
      pending.sendThrough(this);
      pending.markOutgoing();
    }
    this.advance();
  }

  enqueue(pending: PendingRequest, nowMs: number): void {
    this.deps.exchange.sendAlone(pending, nowMs);
  }

  readonly onSettled = (): void => {
    if (!this.isAdvanceScheduled) this.sharedBatcher.beforeFlush(() => this.advance());
    this.isAdvanceScheduled = true;
  };

  private advance(): void {
    this.isAdvanceScheduled = false;
    for (; this.position < this.requests.length; this.position++) {
      const pending = this.requests[this.position] as MarkedRequest;
      if (!pending.isSettled) {
        if (pending.apiCall.isCurrentRead && this.current !== undefined) pending.succeed(this.current);
        else if (this.position >= this.stepEnd) this.startStep();
      }
      if (!pending.isSettled) return;
      this.record(pending);
    }
  }

  private startStep(): void {
    const step = this.nextStep();
    this.stepEnd = this.position + step.length;
    const unsettled = step.filter(({ isSettled }) => !isSettled);
    const writes = unsettled.filter(isWrite);
    const batch = writes.length > 1 ? new RawKeyBatch(this.deps, this.sharedBatcher, writes, this.onSettled) : this;
    for (const pending of writes) {
      pending.call.needsFence ||= this.needsFence;
      pending.sendThrough(batch);
    }
    for (const pending of writes.length > 0 ? writes : unsettled) this.deps.exchange.send(pending);
  }

  /** One get, one large write, the gets of old revisions that follow each other, or writes with the gets between them. */
  private nextStep(): readonly MarkedRequest[] {
    const rest = this.requests.slice(this.position);
    const head = rest[0] as MarkedRequest;
    const fitsBatch = ({ bytes }: MarkedApiCall): boolean => bytes <= this.deps.bus.maxPayloadBytes;
    if (head.apiCall.isCurrentRead || !fitsBatch(head.apiCall)) return [head];
    if (!isWrite(head)) return takeWhile(rest, ({ apiCall }) => !apiCall.isWrite && !apiCall.isCurrentRead);
    let isCurrentKnown = this.current !== undefined && this.deletionKind !== undefined;
    const run = takeWhile(rest, ({ apiCall }) => {
      isCurrentKnown &&= !apiCall.isConditional;
      return apiCall.isWrite ? fitsBatch(apiCall) : isCurrentKnown && apiCall.isCurrentRead;
    });
    return run.slice(0, run.findLastIndex((pending) => isWrite(pending) && !pending.isSettled) + 1);
  }

  private record(pending: MarkedRequest): void {
    const { apiCall } = pending;
    const { result } = apiCall;
    this.needsFence ||= isAbandoned(pending);
    if (apiCall.isWrite) {
      if (result !== undefined) this.current = this.getResultAfter(apiCall, result);
      // A failed condition may have seen another client's write.
      else if (apiCall.isConditional) this.current = undefined;
    } else if (!apiCall.isCurrentRead) this.current = undefined;
    else if (result !== undefined) {
      this.current = result;
      if (ignoresMarkers(result)) this.deletionKind = 'missing';
      else this.deletionKind = result.hasWriteTimes ? 'marker' : undefined;
    }
  }

  /** What a get would return directly after the write, if the write's result tells. */
  private getResultAfter({ name, value, options }: MarkedApiCall, result: MarkedResult): MarkedResult | undefined {
    const op = name === 'put' ? 'put' : 'del';
    if (this.deletionKind === 'missing') return { ...result, found: op === 'put', value };
    if (this.deletionKind === undefined || result.writtenAtMs === undefined) return undefined;
    return { ...result, found: true, value, op, mark: options.purge === true ? Mark.Purge : Mark.Plain };
  }
}
