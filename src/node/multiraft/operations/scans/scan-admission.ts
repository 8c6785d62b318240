/** Admission control for the pages of scans and finds: how many run and wait on a node, and the budget of each. */
import { type Clock, defaultWorkLimits, RingraftError, type WorkLimits, WorkQueue } from '../../../../base/index.js';
import type { ScanRequest } from '../../../../protocol/wire/index.js';
import { defaultPageLimits, PageBudget, type PageWorkLimits } from '../../../../storage/state-machine/index.js';

/** The maximum total size of the waiting requests. The range bounds of one request can fill a whole message. */
const maxWaitingScanBytes = 4 * 1024 * 1024;

/** Short pages mostly wait for the engine, so running only two at a time would leave the node idle. */
const pageQueueLimits: WorkLimits = { ...defaultWorkLimits, maxRunningShort: 16 };
const maxShortPageKeys = 128;

/**
 * Lookups of unique values are part of writes, and mostly wait for the engine. They have their own queue, which, unlike
 * that of scans, never pauses in favour of point operations.
 */
const lookupQueueLimits: WorkLimits = { ...defaultWorkLimits, maxRunning: 16 };

export type PageJob = {
  readonly request: ScanRequest;
  /** Must call `end` when the page has been read. */
  read(budget: PageBudget, onDone: () => void): void;
  refuse(error: RingraftError): void;
};

export type ScanAdmissionDeps = {
  readonly clock: Clock;
  /** A count that rises with every point operation. */
  readonly pointOperationCount: () => number;
  readonly maxPageReadBytes: number | undefined;
};

export class ScanAdmission {
  private readonly pageQueue: WorkQueue;
  private readonly lookupQueue: WorkQueue;
  private readonly pageLimits: PageWorkLimits;
  private waitingBytes = 0;
  private refusedForBytes = 0;
  private truncatedPages = 0;

  constructor(private readonly deps: ScanAdmissionDeps) {
    this.pageQueue = new WorkQueue(deps.clock, 'scans', pageQueueLimits, deps.pointOperationCount);
    this.lookupQueue = new WorkQueue(deps.clock, 'lookups in unique indexes', lookupQueueLimits);
    this.pageLimits = { ...defaultPageLimits, maxReadBytes: deps.maxPageReadBytes ?? defaultPageLimits.maxReadBytes };
  }

  get counters(): Readonly<Record<string, number>> {
    const [pageStats, lookupStats] = [this.pageQueue.stats, this.lookupQueue.stats];
    return {
      scansWaiting: pageStats.waiting + lookupStats.waiting,
      scansRefused: pageStats.refused + lookupStats.refused + this.refusedForBytes,
      scansDropped: pageStats.dropped + lookupStats.dropped,
      scanBudgetsSpent: this.truncatedPages,
    };
  }

  /**
   * The deadline of a request that has just arrived. Clients that wait 1.6 s or more send no timeout.
   * Their requests need no deadline, because the queue refuses a waiting request with BUSY sooner than that.
   */
  deadlineOf({ timeoutMs = 0 }: ScanRequest): number {
    return timeoutMs > 0 ? this.deps.clock.nowMs() + timeoutMs : Number.POSITIVE_INFINITY;
  }

  stop(): void {
    this.pageQueue.refuseWaitingJobs();
    this.lookupQueue.refuseWaitingJobs();
  }

  add(deadlineMs: number, requestBytes: number, job: PageJob): void {
    if (this.waitingBytes > 0 && this.waitingBytes + requestBytes > maxWaitingScanBytes) {
      this.refusedForBytes++;
      job.refuse(
        new RingraftError(
          'BUSY',
          `too many scans are waiting on this node (${this.waitingBytes} bytes of requests); retry later`,
        ),
      );
      return;
    }
    this.waitingBytes += requestBytes;
    const { query, limit } = job.request;
    const queue = (query?.entries?.length ?? 0) > 0 ? this.lookupQueue : this.pageQueue;
    queue.add({
      deadlineMs,
      isShort: limit > 0 && limit <= maxShortPageKeys && (query?.prefix.length ?? 0) === 0,
      refuse: (error) => {
        this.waitingBytes -= requestBytes;
        job.refuse(error);
      },
      run: (turn) => {
        this.waitingBytes -= requestBytes;
        const budget = new PageBudget(this.pageLimits, turn);
        job.read(budget, () => {
          if (budget.isSpent()) this.truncatedPages++;
          turn.end();
        });
      },
    });
  }
}
