/**
 * Admission of scans, finds and counts at the public API. They have places of their own, so a crowd of them refuses no point operation.
 * Counts queue apart from pages, because a count keeps its place until it has seen every key.
 */
import { type Clock, usualWorkLimits, type WorkLimits, WorkQueue } from '../../base/index.js';
import { Admission, type AdmissionLimits } from './admission.js';
import { maxTimeoutMs } from './options.js';

export const maxRunningCounts = 4;
export const maxRunningPages = 64;
/** More than a node reads at once, so that it sees the backlog and paces it. */
const minRunningPages = 24;
/** The time-out of a scan or find that names none. */
const usualTimeoutMs = 5000;
/** From a request's arrival. Nothing tells a node that a caller has left, so it works no longer than this on what can be resumed. */
export const maxPageMs = 2000;
/** How long a running count may outlast its time-out once other counts have had to wait. */
const countGraceMs = 3000;
/** What a running request is taken to hold: a page from a node, and its own response. */
const bytesPerPage = 512 * 1024;

/** The time and memory of a request whose turn has come. */
export type RangeTurn = {
  /** Until the request's deadline. */
  readonly leftMs: () => number;
  /** Until a page ends that has a place to resume from. */
  readonly pageLeftMs: () => number;
  /** A page that has so many bytes takes no further item. It falls as more requests run. */
  readonly shareBytes: () => number;
};

type Read<T> = (turn: RangeTurn) => Promise<T>;

/** `graceMs` is how long the request may run beyond its time-out. */
type Timing = { readonly arrivedMs: number; readonly timeoutMs: number; readonly graceMs?: () => number };

export class RangeReads {
  /** Bounds the bytes of the requests that run or wait. The queues bound their number. */
  readonly admission: Admission;
  private readonly pages: WorkQueue;
  private readonly counts: WorkQueue;
  /** When a count last found all places taken. */
  private crowdedMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Clock,
    private readonly limits: AdmissionLimits,
  ) {
    const running = (maxRunning: number): WorkLimits => ({ ...usualWorkLimits, maxRunning });
    const pages = Math.min(maxRunningPages, Math.max(minRunningPages, Math.floor(limits.maxBytes / bytesPerPage)));
    this.admission = new Admission({ maxRequests: Number.POSITIVE_INFINITY, maxBytes: limits.maxBytes / 4 });
    this.pages = new WorkQueue(clock, 'scans', running(pages));
    this.counts = new WorkQueue(clock, 'counts', running(maxRunningCounts));
  }

  get counters(): Readonly<Record<string, number>> {
    const [pages, counts] = [this.pages.figures, this.counts.figures];
    return {
      apiScansWaiting: pages.waiting + counts.waiting,
      apiScansRefused: pages.refused + counts.refused,
      apiScansDropped: pages.dropped + counts.dropped,
    };
  }

  page<T>(timeoutMs: number | undefined, read: Read<T>): Promise<T> {
    return this.inTurn(this.pages, { arrivedMs: this.clock.nowMs(), timeoutMs: timeoutMs ?? usualTimeoutMs }, read);
  }

  /**
   * A count has no place to resume from, and release 0.2 applied its time-out to each page. So its caller may still be waiting, and it goes
   * on while pages come, unless other counts need its place.
   */
  count<T>(timeoutMs: number | undefined, read: Read<T>): Promise<T> {
    const arrivedMs = this.clock.nowMs();
    const namedMs = timeoutMs ?? maxTimeoutMs;
    if (this.counts.figures.running >= maxRunningCounts) this.crowdedMs = arrivedMs;
    const graceMs = (): number => (this.crowdedMs >= arrivedMs ? countGraceMs : maxTimeoutMs - namedMs);
    return this.inTurn(this.counts, { arrivedMs, timeoutMs: namedMs, graceMs }, read);
  }

  private inTurn<T>(queue: WorkQueue, { arrivedMs, timeoutMs, graceMs }: Timing, read: Read<T>): Promise<T> {
    const turn: RangeTurn = {
      leftMs: () => arrivedMs + timeoutMs + (graceMs?.() ?? 0) - this.clock.nowMs(),
      pageLeftMs: () => arrivedMs + Math.min(timeoutMs, maxPageMs) - this.clock.nowMs(),
      shareBytes: () => this.limits.maxBytes / 2 / Math.max(1, this.pages.figures.running),
    };
    return queue.run(arrivedMs + timeoutMs, () => read(turn));
  }
}
