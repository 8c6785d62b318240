/**
 * Admission for watch requests that have to read. A request that is answered from memory, or waits for a change, needs none.
 *
 * The node cannot tell that a watcher has left, and a request may have a time-out of minutes. So a request waits for its turn only briefly and
 * is then refused with BUSY. A watcher that is still there asks again.
 *
 * Invariants:
 * 1. A request that has nothing to tell holds no turn while it waits for a change or for a shard to get a leader.
 * 2. A request that waits for `backfills` or `changes` holds no other turn, so turns cannot wait for each other in a cycle.
 * 3. A turn ends when the response has left the node. Otherwise pages would be made faster than they leave, and be refused.
 */
import { type Clock, RingraftError, type WorkLimits, WorkQueue, type WorkTurn } from '../../base/index.js';
import type { Selection } from './prefix-index.js';

const shared = { maxWaiting: 20_000, maxWaitMs: 3000, maxTurnMs: 1000, maxSharedTurnMs: 100 };

/** Each kind has its own queue, so a lock's waiter or a live change does not wait behind backfills. */
export const readLimits = {
  /** Of all keys with a prefix: a scan. */
  backfills: { ...shared, maxRunning: 4 },
  /** Of one key, and of changes whose values are large. */
  values: { ...shared, maxRunning: 8 },
  /** Of changes that the shards' leaders remember and this node does not. They mostly wait for the network. */
  changes: { ...shared, maxRunning: 32 },
  /** Of changed keys of a leaderless bucket. */
  leaderless: { ...shared, maxRunning: 16 },
} as const satisfies Record<string, WorkLimits>;

export type ReadKind = keyof typeof readLimits;

export const backfillKind = ({ isExact }: Selection): ReadKind => (isExact ? 'values' : 'backfills');

/** Keys and removals that one request looks at, whether or not it has anything to tell of them. */
export const maxRecordsAPage = 20_000;
/** A request with a very short time-out still gets so long, or it would never get anywhere. */
export const minReadMs = 100;

export type LimitCounter = (name: 'watchReadsRefused' | 'watchPagesCut') => void;

export class ReadQueues {
  private readonly queues = new Map<ReadKind, WorkQueue>();

  constructor(
    readonly clock: Clock,
    readonly count: LimitCounter = () => {},
  ) {}

  /** Rejects with BUSY. */
  admit(kind: ReadKind, deadlineMs: number): Promise<WorkTurn> {
    const queue = this.queues.get(kind) ?? new WorkQueue(this.clock, 'watch requests', readLimits[kind]);
    this.queues.set(kind, queue);
    return new Promise((run, reject) => {
      const refuse = (): void => {
        this.count('watchReadsRefused');
        reject(new RingraftError('BUSY', 'too many watchers are catching up on this node: ask again'));
      };
      queue.add({ deadlineMs, run, refuse });
    });
  }

  refuseWaiting(): void {
    for (const queue of this.queues.values()) queue.refuseWaiting();
  }

  running(kind: ReadKind): number {
    return this.queues.get(kind)?.figures.running ?? 0;
  }
}

/** The turns of one request, and the budget of its page. */
export class ReadTurns {
  private held: Map<ReadKind, WorkTurn> | undefined;
  private records = 0;
  private reading: Promise<unknown> | undefined;
  /** The request was answered. Reads that are still under way must stop. */
  isClosed = false;

  constructor(
    readonly queues: ReadQueues,
    private readonly endsMs: number,
  ) {}

  /** Rejects with BUSY. */
  async take(kind: ReadKind): Promise<void> {
    if (this.held?.has(kind) === true || this.held?.has('backfills') === true) return;
    if (kind === 'backfills' || kind === 'changes') this.release();
    const turn = await this.queues.admit(kind, Math.max(this.endsMs, this.queues.clock.nowMs() + minReadMs));
    // A request that starts over after a split may have been in the queue twice.
    this.held?.get(kind)?.end();
    this.held = (this.held ?? new Map()).set(kind, turn);
    if (this.isClosed) this.release();
  }

  /** Closing gives no turn back before this read has ended. */
  keepFor(read: Promise<unknown>): void {
    this.reading = read.catch(() => {});
  }

  /** Counts records that were looked at. */
  spend(records: number): void {
    this.records += records;
  }

  /** Whether the request should be answered with what it has so far. */
  isSpent(): boolean {
    if (this.isClosed || this.records >= maxRecordsAPage) return true;
    for (const turn of this.held?.values() ?? []) if (turn.isSpent) return true;
    return false;
  }

  /** The page ends here because its budget is spent. */
  cut(): false {
    this.queues.count('watchPagesCut');
    return false;
  }

  release(): void {
    const { held } = this;
    this.held = undefined;
    for (const turn of held?.values() ?? []) turn.end();
  }

  /** `sending`: what the askers returned for the response. */
  close(sending: readonly unknown[] = []): void {
    if (this.isClosed) return;
    this.isClosed = true;
    if (this.held !== undefined) void Promise.all([...sending, this.reading]).finally(() => this.release());
  }
}
