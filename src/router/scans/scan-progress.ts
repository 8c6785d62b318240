/**
 * The stall timeout of a scan. A page from any node counts as progress and extends the wait for the other pages. Time
 * during which this process did not run is not counted against a node.
 */
import type { Clock } from '../../base/index.js';
import { attemptTimeoutBackoff } from '../../protocol/calls/index.js';

/** The timeout of a page request. A page is more work than an operation, so it gets more time. */
const pageTimeoutMs = (timedOutAttempts: number): number => 4 * attemptTimeoutBackoff.delayMs(timedOutAttempts);
/**
 * The timeout of the first request for a page. A node never queues a request this long, so the client tells the node
 * its timeout only if that is shorter.
 */
export const firstPageTimeoutMs = pageTimeoutMs(0);
/** The share of a page's time limit that caps its first request, which leaves time to retry a lost message. */
const firstRequestTimeFraction = 1 / 3;

export type ScanTimeouts = {
  /** Timeout for the first page. */
  readonly timeoutMs: number;
  /** Timeout from one page to the next. */
  readonly stallTimeoutMs: number;
  /** Returns the time until the deadline of the whole scan, if it has one. */
  readonly remainingMs?: (() => number) | undefined;
};

export class ScanProgress {
  private lastPageMs = Number.NEGATIVE_INFINITY;
  /**
   * How many requests recently timed out before a page arrived. The next page starts with a correspondingly longer
   * timeout.
   */
  timedOutAttempts = 0;
  private hasEnded = false;

  constructor(
    readonly clock: Clock,
    private readonly timeouts: ScanTimeouts,
  ) {}

  /** Records a page that arrived after `timedOutAttempts` timed-out requests. */
  recordPage(timedOutAttempts: number): void {
    this.lastPageMs = this.clock.nowMs();
    this.timedOutAttempts = Math.max(timedOutAttempts, this.timedOutAttempts - 1, 0);
  }

  /** The caller wants no more items, so prefetch requests are no longer retried. */
  end(): void {
    this.hasEnded = true;
  }

  /** The time until the deadline of the whole scan. */
  get remainingMs(): number {
    return this.hasEnded ? 0 : (this.timeouts.remainingMs?.() ?? Number.POSITIVE_INFINITY);
  }

  get hasReceivedPage(): boolean {
    return this.lastPageMs !== Number.NEGATIVE_INFINITY;
  }

  /** The current time limit without a page. */
  get limitMs(): number {
    const { timeoutMs, stallTimeoutMs } = this.timeouts;
    return this.hasReceivedPage ? stallTimeoutMs : timeoutMs;
  }

  /** The start of the current stall, for a wait that began at `startedMs`. */
  stalledSinceMs(startedMs: number): number {
    return Math.max(startedMs, this.lastPageMs);
  }
}

/** The time budget of one page, over all requests for it. */
export class PageDeadline {
  private readonly startedMs: number;
  private readonly priorTimeouts: number;
  private processPausedMs = 0;
  /** The number of requests that timed out. */
  timedOutAttempts = 0;

  constructor(
    private readonly progress: ScanProgress,
    readonly limitMs: number,
  ) {
    this.startedMs = progress.clock.nowMs();
    this.priorTimeouts = progress.timedOutAttempts;
  }

  get remainingMs(): number {
    const silentMs = this.progress.clock.nowMs() - this.progress.stalledSinceMs(this.startedMs);
    return Math.min(this.limitMs + this.processPausedMs - silentMs, this.progress.remainingMs);
  }

  get isExpired(): boolean {
    return this.remainingMs <= 0;
  }

  /** The timeout of the next request. */
  get requestTimeoutMs(): number {
    const { timedOutAttempts, limitMs, remainingMs } = this;
    const maxMs = timedOutAttempts === 0 ? Math.max(pageTimeoutMs(0), limitMs * firstRequestTimeFraction) : remainingMs;
    return Math.max(1, Math.min(remainingMs, maxMs, pageTimeoutMs(timedOutAttempts + this.priorTimeouts)));
  }

  /**
   * Records a timed-out request. If `tookMs` exceeds its timeout `allowedMs`, this process was paused for the difference.
   */
  recordTimeout(allowedMs: number, tookMs: number): void {
    this.timedOutAttempts++;
    this.processPausedMs += Math.max(0, tookMs - allowedMs);
  }
}
