/**
 * How long a scan goes on without a page. Who waits for one waits on while others come, for the scan as a whole makes progress;
 * and time in which this process did not run is no silence of a node.
 */
import type { Clock } from '../../base/index.js';
import { attemptTimeoutMs } from './retry-policy.js';

/** A page is more work than an operation: more patience. */
const patienceMs = (silences: number): number => 4 * attemptTimeoutMs(silences);
/** A node keeps no request for a page waiting this long, so it need not be told of a longer time-out. */
export const usualPatienceMs = patienceMs(0);
/** Of the time for a page, what its first request may take at most: a message can be lost. */
const firstShare = 1 / 3;

export type ScanTimes = {
  /** For the first page. */
  readonly timeoutMs: number;
  /** From one page to the next. */
  readonly stallTimeoutMs: number;
  /** For the scan as a whole. Absent: it has no deadline. */
  readonly leftMs?: (() => number) | undefined;
};

export class ScanProgress {
  private lastPageMs = Number.NEGATIVE_INFINITY;
  /** Requests that were given up before a page came, lately: the next page gets as much time from the start. */
  silences = 0;
  private hasEnded = false;

  constructor(
    readonly clock: Clock,
    private readonly times: ScanTimes,
  ) {}

  /** A page came, after so many requests for it that were given up. */
  notePage(silences: number): void {
    this.lastPageMs = this.clock.nowMs();
    this.silences = Math.max(silences, this.silences - 1, 0);
  }

  /** The caller wants no more items: a page that was asked for ahead is not asked for again. */
  end(): void {
    this.hasEnded = true;
  }

  /** How long the caller still waits for the scan as a whole. */
  get leftMs(): number {
    return this.hasEnded ? 0 : (this.times.leftMs?.() ?? Number.POSITIVE_INFINITY);
  }

  get hasBegun(): boolean {
    return this.lastPageMs !== Number.NEGATIVE_INFINITY;
  }

  /** How long there may be no page from now on. */
  get limitMs(): number {
    const { timeoutMs, stallTimeoutMs } = this.times;
    return this.hasBegun ? stallTimeoutMs : timeoutMs;
  }

  /** Since when there was no page, for who has waited since `beganMs`. */
  silentSince(beganMs: number): number {
    return Math.max(beganMs, this.lastPageMs);
  }
}

/** The waiting for one page, over all requests for it. */
export class PageWait {
  private readonly beganMs: number;
  private readonly expected: number;
  private sleptMs = 0;
  /** Requests that were given up. */
  silences = 0;

  constructor(
    private readonly progress: ScanProgress,
    readonly limitMs: number,
  ) {
    this.beganMs = progress.clock.nowMs();
    this.expected = progress.silences;
  }

  private get leftMs(): number {
    const silentMs = this.progress.clock.nowMs() - this.progress.silentSince(this.beganMs);
    return Math.min(this.limitMs + this.sleptMs - silentMs, this.progress.leftMs);
  }

  get isOver(): boolean {
    return this.leftMs <= 0;
  }

  /** How long the next request may stay unanswered before there is another one. */
  get requestMs(): number {
    const { silences, limitMs, leftMs } = this;
    const maxMs = silences === 0 ? Math.max(patienceMs(0), limitMs * firstShare) : leftMs;
    return Math.max(1, Math.min(leftMs, maxMs, patienceMs(silences + this.expected)));
  }

  /** A request that was given so long was given up after so long. */
  noteSilence(givenMs: number, tookMs: number): void {
    this.silences++;
    this.sleptMs += Math.max(0, tookMs - givenMs);
  }
}
