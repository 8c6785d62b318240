/** Limits on the requests whose responses are large, which the scheduler's admission cannot know. */
import type { Clock } from '../../../base/index.js';
import { LinkWindowEstimator, minWindowBytes } from '../../core/index.js';
import type { PendingRequest, RequestWindow } from './pending-request.js';

type SendPending = (pending: PendingRequest) => void;

/** Admits requests in order while any capacity is left. A heavy one may exceed it, or it would block the queue. */
export class WeightedWindow implements RequestWindow {
  private readonly admittedWeights = new Map<PendingRequest, number>();
  private readonly waitingRequests = new Set<PendingRequest>();
  private admittedWeight = 0;
  private isAdmissionScheduled = false;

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
    if (this.isAdmissionScheduled || this.waitingRequests.size === 0) return;
    this.isAdmissionScheduled = true;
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
    this.isAdmissionScheduled = false;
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
const slowLinkBytesPerMs = 1000;

/** What the bulk reads of a client have measured of its link. */
export class DownlinkMeasurements {
  windowBytes = minWindowBytes;
  readonly estimate = new LinkWindowEstimator(1);
  isSlow = false;
}

/**
 * Limits the values that one bulk call has requested to what the link delivers in a fraction of a second. More would
 * wait at the NATS server, ahead of the responses to all other calls, and time out there.
 */
export class ReadWindow extends WeightedWindow {
  /** The moving average of the size of a result, or a guess before the first. */
  estimatedResultBytes: number;
  private lastProgressMs = Number.NEGATIVE_INFINITY;
  /** One request at a time is timed, and the bytes that arrive meanwhile give the rate. */
  private throughputSample: { pending: PendingRequest; readonly startedMs: number; bytes: number } | undefined;

  constructor(
    clock: Clock,
    send: SendPending,
    private readonly link: DownlinkMeasurements,
  ) {
    super(clock, send, link.windowBytes);
    this.estimatedResultBytes = link.isSlow ? slowLinkResultBytes : defaultResultBytes;
  }

  override release(pending: PendingRequest): void {
    if (this.throughputSample?.pending === pending && !pending.isExecutedByNode) this.throughputSample = undefined;
    // A stalled request uses no bandwidth. Otherwise keys of a shard that is down would hold up the rest, window by window.
    if (!pending.isSettled && pending.resultOverflowCount === 0)
      this.estimatedResultBytes += (resultOverheadBytes - this.estimatedResultBytes) / 8;
    super.release(pending);
  }

  protected override onAdmit(pending: PendingRequest, nowMs: number): number {
    this.extendDeadline(pending);
    this.throughputSample ??= { pending, startedMs: nowMs, bytes: 0 };
    if (this.throughputSample.bytes === 0) this.throughputSample.pending = pending;
    return Math.ceil(this.estimatedResultBytes);
  }

  /** Called after a request has succeeded. */
  onResult(valueBytes: number): void {
    const { throughputSample } = this;
    const bytes = valueBytes + resultOverheadBytes;
    this.estimatedResultBytes += (bytes - this.estimatedResultBytes) / (bytes > this.estimatedResultBytes ? 2 : 8);
    this.lastProgressMs = this.clock.nowMs();
    if (throughputSample === undefined) return;
    throughputSample.bytes += bytes;
    if (!throughputSample.pending.isSettled) return;
    this.throughputSample = undefined;
    const elapsedMs = Math.max(1, this.lastProgressMs - throughputSample.startedMs);
    const sustainableBytes = this.link.estimate.windowFor(
      throughputSample.bytes / elapsedMs,
      elapsedMs,
      throughputSample.bytes,
    );
    this.limit = Math.min(
      maxWindowBytes,
      Math.max(sustainableBytes < throughputSample.bytes ? minWindowBytes : this.limit, sustainableBytes),
    );
    this.link.windowBytes = this.limit;
    if (2 * throughputSample.bytes >= minWindowBytes)
      this.link.isSlow = throughputSample.bytes < slowLinkBytesPerMs * elapsedMs;
  }

  /** A value did not fit into the response to a batch, so its request queues again with a higher estimate. */
  onOverflow(pending: PendingRequest): void {
    this.estimatedResultBytes = Math.max(this.estimatedResultBytes, minWindowBytes);
    this.release(pending);
  }

  /** The timeout of a request does not run while it waits for earlier ones that make progress. */
  extendDeadline(pending: PendingRequest): void {
    pending.extendDeadline(this.lastProgressMs + pending.timeoutMs);
  }
}
