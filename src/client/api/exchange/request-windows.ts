/** Limits on the requests whose responses are large, which the core's admission cannot know. */
import type { Clock } from '../../../base/index.js';
import { LinkEstimate, minWindowBytes } from '../../core/index.js';
import type { PendingRequest, RequestWindow } from './pending-request.js';

type SendPending = (pending: PendingRequest) => void;

/** Admits requests in order while any capacity is left. A heavy one may exceed it, or it would block the queue. */
export class WeightedWindow implements RequestWindow {
  private readonly admittedWeights = new Map<PendingRequest, number>();
  private readonly waitingRequests = new Set<PendingRequest>();
  private admittedWeight = 0;
  private isDeferred = false;

  constructor(
    protected readonly clock: Clock,
    private readonly send: SendPending,
    protected limit: number,
  ) {}

  admits(pending: PendingRequest, nowMs: number): boolean {
    if (this.admittedWeights.has(pending)) return true;
    if ((this.waitingRequests.size > 0 || this.admittedWeight >= this.limit) && pending.call?.hasSuccessor !== true) {
      this.waitingRequests.add(pending);
      return false;
    }
    this.admit(pending, nowMs);
    return true;
  }

  release(pending: PendingRequest): void {
    this.admittedWeight -= this.admittedWeights.get(pending) ?? 0;
    if (!this.admittedWeights.delete(pending)) this.waitingRequests.delete(pending);
    if (this.isDeferred || this.waitingRequests.size === 0) return;
    this.isDeferred = true;
    this.clock.defer(this.admitWaiting);
  }

  /** Returns the weight of a request that is being admitted. */
  protected onAdmit(pending: PendingRequest, _nowMs: number): number {
    return pending.apiCall.weight ?? 0;
  }

  private admit(pending: PendingRequest, nowMs: number): void {
    const weight = this.onAdmit(pending, nowMs);
    this.waitingRequests.delete(pending);
    this.admittedWeights.set(pending, weight);
    this.admittedWeight += weight;
  }

  private readonly admitWaiting = (): void => {
    this.isDeferred = false;
    const nowMs = this.clock.nowMs();
    for (const pending of this.waitingRequests) {
      if (this.admittedWeight >= this.limit) return;
      this.admit(pending, nowMs);
      this.send(pending);
    }
  };
}

const maxWindowBytes = 8 * 1024 * 1024;
const resultOverheadBytes = 64;
/** The assumed size of the first results. Caution costs a round trip; it is the most that a streamed batch returns. */
const defaultResultBytes = 1024;
const slowLinkResultBytes = 16 * 1024;
const slowBytesPerMs = 1000;

/** What the bulk reads of a client have measured of its link. */
export class Downlink {
  windowBytes = minWindowBytes;
  readonly estimate = new LinkEstimate(1);
  isSlow = false;
}

/**
 * Limits the values that one bulk call has requested to what the link delivers in a fraction of a second. More would
 * wait at the NATS server, ahead of the responses to all other calls, and time out there.
 */
export class ReadWindow extends WeightedWindow {
  /** The moving average of the size of a result, or a guess before the first. */
  resultBytes: number;
  private lastProgressMs = Number.NEGATIVE_INFINITY;
  /** One request at a time is timed, and the bytes that arrive meanwhile give the rate. */
  private sample: { pending: PendingRequest; readonly startedMs: number; bytes: number } | undefined;

  constructor(
    clock: Clock,
    send: SendPending,
    private readonly link: Downlink,
  ) {
    super(clock, send, link.windowBytes);
    this.resultBytes = link.isSlow ? slowLinkResultBytes : defaultResultBytes;
  }

  override release(pending: PendingRequest): void {
    if (this.sample?.pending === pending && !pending.isDecided) this.sample = undefined;
    // A stalled request uses no bandwidth. Otherwise keys of a shard that is down would hold up the rest, window by window.
    if (!pending.isSettled && pending.overflowCount === 0)
      this.resultBytes += (resultOverheadBytes - this.resultBytes) / 8;
    super.release(pending);
  }

  protected override onAdmit(pending: PendingRequest, nowMs: number): number {
    this.extendDeadline(pending);
    this.sample ??= { pending, startedMs: nowMs, bytes: 0 };
    if (this.sample.bytes === 0) this.sample.pending = pending;
    return Math.ceil(this.resultBytes);
  }

  /** Called after a request has succeeded. */
  onResult(valueBytes: number): void {
    const { sample } = this;
    const bytes = valueBytes + resultOverheadBytes;
    this.resultBytes += (bytes - this.resultBytes) / (bytes > this.resultBytes ? 2 : 8);
    this.lastProgressMs = this.clock.nowMs();
    if (sample === undefined) return;
    sample.bytes += bytes;
    if (!sample.pending.isSettled) return;
    this.sample = undefined;
    const elapsedMs = Math.max(1, this.lastProgressMs - sample.startedMs);
    const sustainableBytes = this.link.estimate.windowFor(sample.bytes / elapsedMs, elapsedMs, sample.bytes);
    this.limit = Math.min(
      maxWindowBytes,
      Math.max(sustainableBytes < sample.bytes ? minWindowBytes : this.limit, sustainableBytes),
    );
    this.link.windowBytes = this.limit;
    if (2 * sample.bytes >= minWindowBytes) this.link.isSlow = sample.bytes < slowBytesPerMs * elapsedMs;
  }

  /** A value did not fit into the response to a batch, so its request queues again with a higher estimate. */
  onOverflow(pending: PendingRequest): void {
    this.resultBytes = Math.max(this.resultBytes, minWindowBytes);
    this.release(pending);
  }

  /** The timeout of a request does not run while it waits for earlier ones that make progress. */
  extendDeadline(pending: PendingRequest): void {
    pending.deadlineMs = Math.max(pending.deadlineMs, this.lastProgressMs + pending.timeoutMs);
  }
}
