/**
 * Admission control for watch requests that have to read. A turn here is a slot in a `WorkQueue`. A request that is
 * served from memory, or waits for a change, needs none.
 *
 * The node cannot detect that a watcher has disconnected, and a request may have a timeout of minutes. So a request
 * waits for its turn only briefly and is then refused with BUSY. A watcher that is still connected retries.
 *
 * Invariants:
 * 1. A request with nothing to send holds no turn while it waits for a change or for a leader election.
 * 2. A request that waits for `backfills` or `changes` holds no other turn, so turns cannot deadlock.
 * 3. A turn ends when the response has left the node. Otherwise pages would be built faster than they are sent, and be
 *    refused.
 */
import { type Clock, RingraftError, type WorkLimits, WorkQueue, type WorkTurn } from '../../base/index.js';
import type { KeySelection } from './prefix-index.js';

const commonLimits = { maxWaiting: 20_000, maxWaitMs: 3000, maxTurnMs: 1000, maxSharedTurnMs: 100 };

/**
 * Each kind of read has its own queue, so that neither a client that waits for a lock nor a live change waits behind
 * backfills.
 */
export const readQueueLimits = {
  /** Scans of all keys with a prefix. */
  backfills: { ...commonLimits, maxRunning: 4 },
  /** Backfills of one key, and changes with large values. */
  values: { ...commonLimits, maxRunning: 8 },
  /** Fetches of changes that the leaders have in memory and this node does not. They mostly wait for the network. */
  changes: { ...commonLimits, maxRunning: 32 },
  /** Reads of the changed keys of a leaderless bucket. */
  leaderless: { ...commonLimits, maxRunning: 16 },
} as const satisfies Record<string, WorkLimits>;

export type ReadKind = keyof typeof readQueueLimits;

export const backfillReadKind = ({ isExact }: KeySelection): ReadKind => (isExact ? 'values' : 'backfills');

/** The maximum number of keys and removals that one request examines, whether or not they yield events. */
export const maxRecordsPerPage = 20_000;
/** A request with a very short timeout still gets this long, or it would never make progress. */
export const minReadTimeoutMs = 100;

export type LimitHitCounter = (name: 'watchReadsRefused' | 'watchPagesCut') => void;

export class ReadQueues {
  private readonly queues = new Map<ReadKind, WorkQueue>();

  constructor(
    readonly clock: Clock,
    readonly countLimitHit: LimitHitCounter = () => {},
  ) {}

  /** Rejects with BUSY. */
  admit(kind: ReadKind, deadlineMs: number): Promise<WorkTurn> {
    const queue = this.queues.get(kind) ?? new WorkQueue(this.clock, 'watch requests', readQueueLimits[kind]);
    this.queues.set(kind, queue);
    return new Promise((run, reject) => {
      const refuse = (): void => {
        this.countLimitHit('watchReadsRefused');
        reject(new RingraftError('BUSY', 'too many watchers are catching up on this node; retry later'));
      };
      queue.add({ deadlineMs, run, refuse });
    });
  }

  refuseWaiting(): void {
    for (const queue of this.queues.values()) queue.refuseWaitingJobs();
  }

  runningCount(kind: ReadKind): number {
    return this.queues.get(kind)?.stats.running ?? 0;
  }
}

export type HeldRequest = {
  /** Called when the request holds no read turn, and may wait long for a change or a leader. */
  moveToLongPollWindow?(): void;
  /** The watcher has ended, and the request is answered as if its timeout had passed. */
  readonly isCancelled?: boolean;
  /** Set by what the request waits for, to end that wait. It may be called after the wait is over. */
  onCancel?: (() => void) | undefined;
};

/** The admission slots (turns) that one request holds, and the read budget of its page. */
export class ReadAdmission {
  private heldSlots: Map<ReadKind, WorkTurn> | undefined;
  private examinedRecords = 0;
  private pendingRead: Promise<unknown> | undefined;
  /** The request has been answered. Reads that are still in flight must stop. */
  isClosed = false;

  constructor(
    readonly queues: ReadQueues,
    private readonly deadlineMs: number,
    readonly request?: HeldRequest,
  ) {}

  /** Rejects with BUSY. */
  async acquire(kind: ReadKind): Promise<void> {
    if (this.heldSlots?.has(kind) === true || this.heldSlots?.has('backfills') === true) return;
    if (kind === 'backfills' || kind === 'changes') this.releaseSlots();
    const slot = await this.queues.admit(kind, Math.max(this.deadlineMs, this.queues.clock.nowMs() + minReadTimeoutMs));
    // A request that starts over after a split may have been queued twice.
    this.heldSlots?.get(kind)?.end();
    this.heldSlots = (this.heldSlots ?? new Map()).set(kind, slot);
    if (this.isClosed) this.releaseSlots();
  }

  /** Makes `close` keep the request's admission slots until this read has finished. */
  holdSlotsUntil(read: Promise<unknown>): void {
    this.pendingRead = read.catch(() => {});
  }

  /** Counts examined records against the page's budget. */
  chargeRecords(examinedRecords: number): void {
    this.examinedRecords += examinedRecords;
  }

  /** Whether the request should be answered with what it has so far. */
  isBudgetSpent(): boolean {
    if (this.isClosed || this.examinedRecords >= maxRecordsPerPage) return true;
    for (const slot of this.heldSlots?.values() ?? []) if (slot.shouldYield) return true;
    return false;
  }

  /** Counts a page that ends because its budget is spent. */
  recordTruncation(): false {
    this.queues.countLimitHit('watchPagesCut');
    return false;
  }

  /** Call it before the request waits. */
  releaseBeforeWaiting(): void {
    this.releaseSlots();
    this.request?.moveToLongPollWindow?.();
  }

  private releaseSlots(): void {
    const { heldSlots } = this;
    this.heldSlots = undefined;
    for (const slot of heldSlots?.values() ?? []) slot.end();
  }

  /**
   * Releases the request's admission slots once the response has been sent. `pendingSends` holds the results of
   * `ResponseSink.respond`.
   */
  close(pendingSends: readonly unknown[] = []): void {
    if (this.isClosed) return;
    this.isClosed = true;
    if (this.heldSlots !== undefined)
      void Promise.all([...pendingSends, this.pendingRead]).finally(() => this.releaseSlots());
  }
}
