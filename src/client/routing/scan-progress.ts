/**
 * The stall timeout of a scan. A page from any node counts as progress and extends the wait for the other pages. Time
 * during which this process did not run is not counted against a node.
 */
import type { Clock } from '../../base/index.js';
import { attemptTimeout } from '../core/index.js';

/** The timeout of a page request. A page is more work than an operation, so it gets more time. */
const pageTimeoutMs = (silences: number): number => 4 * attemptTimeout.delayMs(silences);
/**
 * The timeout of the first request for a page. A node never queues a request this long, so the client tells the node
 * its timeout only if that is shorter.
 */
export const firstPageTimeoutMs = pageTimeoutMs(0);
/** The share of a page's time limit that caps its first request, which leaves time to retry a lost message. */
const firstShare = 1 / 3;

export type ScanTimes = {
  /** Timeout for the first page. */
  readonly timeoutMs: number;
  /** Timeout from one page to the next. */
  readonly stallTimeoutMs: number;
  /** Returns the time until the deadline of the whole scan, if it has one. */
  readonly leftMs?: (() => number) | undefined;
};

export class ScanProgress {
  private lastPageMs = Number.NEGATIVE_INFINITY;
  /**
   * How many requests recently timed out before a page arrived. The next page starts with a correspondingly longer
   * timeout.
   */
  silences = 0;
  private hasEnded = false;

  constructor(
    readonly clock: Clock,
    private readonly times: ScanTimes,
  ) {}

  /** Records a page that arrived after `silences` timed-out requests. */
  notePage(silences: number): void {
    this.lastPageMs = this.clock.nowMs();
    this.silences = Math.max(silences, this.silences - 1, 0);
  }

  /** The caller wants no more items, so prefetch requests are no longer retried. */
  end(): void {
    this.hasEnded = true;
  }

  /** The time until the deadline of the whole scan. */
  get leftMs(): number {
    return this.hasEnded ? 0 : (this.times.leftMs?.() ?? Number.POSITIVE_INFINITY);
  }

  get hasBegun(): boolean {
    return this.lastPageMs !== Number.NEGATIVE_INFINITY;
  }

  /** The current time limit without a page. */
  get limitMs(): number {
    const { timeoutMs, stallTimeoutMs } = this.times;
    return this.hasBegun ? stallTimeoutMs : timeoutMs;
  }

  /** The start of the current stall, for a wait that began at `beganMs`. */
  silentSince(beganMs: number): number {
    return Math.max(beganMs, this.lastPageMs);
  }
}

/** The time budget of one page, over all requests for it. */
export class PageWait {
  private readonly beganMs: number;
  private readonly expected: number;
  private sleptMs = 0;
  /** The number of requests that timed out. */
  silences = 0;

  constructor(
    private readonly progress: ScanProgress,
    readonly limitMs: number,
  ) {
    this.beganMs = progress.clock.nowMs();
    this.expected = progress.silences;
  }

  get leftMs(): number {
    const silentMs = this.progress.clock.nowMs() - this.progress.silentSince(this.beganMs);
    return Math.min(this.limitMs + this.sleptMs - silentMs, this.progress.leftMs);
  }

  get isOver(): boolean {
    return this.leftMs <= 0;
  }

  /** The timeout of the next request. */
  get requestMs(): number {
    const { silences, limitMs, leftMs } = this;
    const maxMs = silences === 0 ? Math.max(pageTimeoutMs(0), limitMs * firstShare) : leftMs;
    return Math.max(1, Math.min(leftMs, maxMs, pageTimeoutMs(silences + this.expected)));
  }

  /**
   * Records a timed-out request. If `tookMs` exceeds its timeout `givenMs`, this process was paused for the difference.
   */
  noteSilence(givenMs: number, tookMs: number): void {
    this.silences++;
    this.sleptMs += Math.max(0, tookMs - givenMs);
  }
}
