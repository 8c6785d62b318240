/**
 * Admission control for the scans, finds and counts of the NATS API. They have their own slots, so that a burst of them
 * does not delay single-key operations. Counts have a separate queue, because a count keeps its slot
 * until it has seen every key.
 */
import type { Clock } from '../../../base/index.js';
import type { Cancellations } from '../cancellations.js';
import { maxTimeoutMs } from '../requests/options.js';
import { AdmissionController, type AdmissionLimits, type QueueBudget } from './admission.js';

const maxRunningCounts = 4;
const maxRunningPages = 64;
/**
 * The lowest limit on running scans and finds. It is more than a node reads concurrently, so that the reading node sees
 * the backlog and can pace it.
 */
const minRunningPages = 24;
/** The default timeout of a scan or find. */
const defaultTimeoutMs = 5000;
/**
 * The time limit of a page that can be resumed, from the request's admission. It is short because a node cannot detect
 * that a client has disconnected.
 */
const maxPageMs = 2000;
/** The estimated memory of a running request: a page from a node, and its own response. */
const bytesPerPage = 512 * 1024;

/** The time and memory budget of an admitted request. */
export type RangeReadBudget = {
  /** The time until the request's deadline. */
  readonly remainingMs: () => number;
  /** The time until the page must end, if it has a position to resume from. */
  readonly pageRemainingMs: () => number;
  /** The size at which a page takes no further item. It shrinks as more requests run. */
  readonly memoryShareBytes: () => number;
};

type CancellableRequest = { readonly cancellations: Cancellations; readonly cancelKey: string | undefined };
type RangeRead<T> = (budget: RangeReadBudget) => Promise<T>;

export class RangeReadAdmission {
  readonly pageAdmission: AdmissionController;
  readonly countAdmission: AdmissionController;

  constructor(
    private readonly clock: Clock,
    private readonly limits: AdmissionLimits,
    queueBudget: QueueBudget,
  ) {
    const maxBytes = limits.maxBytes / 8;
    const pageAdmission = Math.min(
      maxRunningPages,
      Math.max(minRunningPages, Math.floor(limits.maxBytes / bytesPerPage)),
    );
    this.pageAdmission = new AdmissionController(clock, 'scans', { maxRequests: pageAdmission, maxBytes }, queueBudget);
    this.countAdmission = new AdmissionController(
      clock,
      'counts',
      { maxRequests: maxRunningCounts, maxBytes },
      queueBudget,
    );
  }

  get counters(): Readonly<Record<string, number>> {
    const [pageStats, countStats] = [this.pageAdmission.stats, this.countAdmission.stats];
    return {
      apiScansWaiting: pageStats.waiting + countStats.waiting,
      apiScansRefused: pageStats.refused + countStats.refused,
      apiScansDropped: pageStats.dropped + countStats.dropped,
    };
  }

  runPage<T>(timeoutMs: number | undefined, read: RangeRead<T>): Promise<T> {
    return read(this.budgetOf(timeoutMs ?? defaultTimeoutMs));
  }

  /** A count cannot be resumed, so its timeout applies to the wait for a slot and to each page, not to the whole count. */
  runCount<T>({ cancellations, cancelKey }: CancellableRequest, read: RangeRead<T>): Promise<T> {
    const budget = this.budgetOf(maxTimeoutMs);
    return read({ ...budget, remainingMs: () => (cancellations.has(cancelKey) ? 0 : budget.remainingMs()) });
  }

  private budgetOf(maxRunMs: number): RangeReadBudget {
    const startedMs = this.clock.nowMs();
    return {
      remainingMs: () => startedMs + maxRunMs - this.clock.nowMs(),
      pageRemainingMs: () => startedMs + Math.min(maxRunMs, maxPageMs) - this.clock.nowMs(),
      memoryShareBytes: () => this.limits.maxBytes / 2 / Math.max(1, this.pageAdmission.load),
    };
  }
}
