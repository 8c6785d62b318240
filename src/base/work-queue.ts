/**
 * Admission control for reads that cost more than a point operation: pages of scans, counts, finds, histories and
 * backfills. A few jobs run at a time, a bounded number wait in arrival order, and the rest are refused with BUSY. A
 * job's time in a slot is called a turn.
 *
 * Invariants:
 * 1. A job is either run or refused, once. It is never started after its deadline.
 * 2. At most `maxRunning` turns are open, or `maxRunningShort` while there is no backlog. At most `maxWaiting` jobs
 *    wait, none much longer than `maxWaitMs`.
 * 3. While jobs wait and point operations arrive, a slot pauses after each turn, so a backlog cannot take the whole
 *    processor.
 * 4. There is no timer while no job waits and no slot pauses.
 */
import type { Clock, Timer } from './clock.js';
import { RingraftError } from './errors.js';

export type WorkLimits = {
  readonly maxRunning: number;
  /** The higher concurrency limit for short jobs, which applies while no job waits. Defaults to `maxRunning`. */
  readonly maxRunningShort?: number;
  readonly maxWaiting: number;
  /** A job that has waited this long is refused, so that its caller gets BUSY instead of a timeout. */
  readonly maxWaitMs: number;
  /** How long a job may keep its slot while no other job waits. */
  readonly maxTurnMs: number;
  /** How long a job may keep its slot while other jobs wait. */
  readonly maxSharedTurnMs: number;
};

/**
 * Two running jobs leave half of libuv's threads to point reads and the log. `maxWaitMs` is below the 1.6 s that
 * released clients wait for a page.
 */
export const defaultWorkLimits: WorkLimits = {
  maxRunning: 2,
  maxWaiting: 512,
  maxWaitMs: 1200,
  maxTurnMs: 100,
  maxSharedTurnMs: 1,
};

export type WorkTurn = {
  /**
   * Whether the job has used up its time in the slot, or its deadline has passed. It should then stop at the next point
   * that it can resume from.
   */
  readonly isSpent: boolean;
  /** Whether other jobs are waiting for a slot. */
  readonly isShared: boolean;
  /**
   * Frees the slot. Further calls do nothing. A job that mostly waited for other nodes passes its approximate working
   * time as `workMs`.
   */
  end(workMs?: number): void;
};

export type QueuedJob = {
  /** When the caller stops waiting, on the scale of `Clock.nowMs`; Infinity if unknown. */
  readonly deadlineMs: number;
  /** The job costs about as much as a batch of point reads. */
  readonly isShort?: boolean;
  /** Runs the job, possibly before `add` returns. It must call `turn.end`, whatever happens. */
  run(turn: WorkTurn): void;
  /** The job did not run. The error is BUSY, or TIMEOUT once the deadline has passed. */
  refuse(error: RingraftError): void;
};

type Waiting = { readonly job: QueuedJob; readonly sinceMs: number };

const sweepMs = 50;
/** The share of time that all jobs together may run while slots pause in favour of point operations. */
const workShare = 1 / 4;
/** Point operations count as arriving for this long after the last one. */
const demandMs = 1000;
/** Caps a slot's pause, since a job that ran long has probably waited for the disk rather than used the processor. */
const maxRestMs = 20;

export class WorkQueue {
  private waiting: Waiting[] = [];
  /** The number of slots that are running a job or pausing. */
  private taken = 0;
  private isStarting = false;
  private sweeper: Timer | undefined;
  private lastDemand = 0;
  private lastDemandMs = Number.NEGATIVE_INFINITY;
  private refused = 0;
  private dropped = 0;

  /** `name` is the plural that errors use, such as "scans". `demand` is a count that rises with every point operation. */
  constructor(
    private readonly clock: Clock,
    private readonly name: string,
    private readonly limits: WorkLimits = defaultWorkLimits,
    private readonly demand: () => number = () => 0,
  ) {}

  /** `running` and `waiting` are gauges. `refused` counts BUSY, and `dropped` jobs whose deadline had passed. */
  get figures(): Readonly<Record<'running' | 'waiting' | 'refused' | 'dropped', number>> {
    return { running: this.taken, waiting: this.waiting.length, refused: this.refused, dropped: this.dropped };
  }

  add(job: QueuedJob): void {
    const { maxRunningShort = 0 } = this.limits;
    if (job.isShort === true && this.waiting.length === 0 && this.taken < maxRunningShort && !this.isAbandoned(job)) {
      job.run(this.openTurn(job));
      return;
    }
    if (this.waiting.length >= this.limits.maxWaiting && this.taken >= this.limits.maxRunning) {
      this.refuse(job);
      return;
    }
    this.waiting.push({ job, sinceMs: this.clock.nowMs() });
    this.startWaiting();
    this.sweepSoon();
  }

  /** `add` for asynchronous functions: the turn ends when `work` settles. Rejects with BUSY or TIMEOUT if it never ran. */
  async run<T>(deadlineMs: number, work: (turn: WorkTurn) => Promise<T>): Promise<T> {
    const turn = await new Promise<WorkTurn>((run, refuse) => this.add({ deadlineMs, run, refuse }));
    try {
      return await work(turn);
    } finally {
      turn.end();
    }
  }

  /** Called when the node stops. Every waiting job gets BUSY, so its caller tries another node. */
  refuseWaiting(): void {
    for (const { job } of this.waiting.splice(0)) this.refuse(job);
    this.startWaiting();
  }

  /** Whether the job's caller has stopped waiting. */
  isAbandoned({ deadlineMs }: QueuedJob): boolean {
    return this.clock.nowMs() >= deadlineMs;
  }

  /** A loop, not recursion: a job may end its turn before `run` returns. */
  private startWaiting(): void {
    if (this.isStarting) return;
    this.isStarting = true;
    try {
      while (this.taken < this.limits.maxRunning && this.waiting.length > 0) {
        const { job } = this.waiting.shift() as Waiting;
        if (this.isAbandoned(job)) this.drop(job);
        else job.run(this.openTurn(job));
      }
    } finally {
      this.isStarting = false;
    }
    if (this.waiting.length > 0) return;
    this.sweeper?.cancel();
    this.sweeper = undefined;
  }

  private openTurn(job: QueuedJob): WorkTurn {
    this.taken++;
    const beganMs = this.clock.nowMs();
    const isShared = (): boolean => this.waiting.length > 0;
    const isSpent = (): boolean => {
      const { maxTurnMs, maxSharedTurnMs } = this.limits;
      const turnMs = isShared() ? maxSharedTurnMs : maxTurnMs;
      return this.clock.nowMs() - beganMs >= turnMs || this.isAbandoned(job);
    };
    let hasEnded = false;
    return {
      get isSpent() {
        return isSpent();
      },
      get isShared() {
        return isShared();
      },
      end: (workMs = Number.POSITIVE_INFINITY) => {
        if (!hasEnded) this.release(Math.min(workMs, this.clock.nowMs() - beganMs));
        hasEnded = true;
      },
    };
  }

  private release(tookMs: number): void {
    const free = (): void => {
      this.taken--;
      this.startWaiting();
    };
    const restMs = Math.min(maxRestMs, tookMs * (this.limits.maxRunning / workShare - 1));
    if (this.isInDemand() && this.waiting.length > 0 && restMs > 0) this.clock.after(restMs, free);
    else free();
  }

  private isInDemand(): boolean {
    const [demand, nowMs] = [this.demand(), this.clock.nowMs()];
    if (demand !== this.lastDemand) this.lastDemandMs = nowMs;
    this.lastDemand = demand;
    return nowMs - this.lastDemandMs < demandMs;
  }

  private sweepSoon(): void {
    if (this.sweeper !== undefined || this.waiting.length === 0) return;
    this.sweeper = this.clock.after(sweepMs, () => {
      this.sweeper = undefined;
      const dueMs = this.clock.nowMs() - this.limits.maxWaitMs;
      const late: QueuedJob[] = [];
      this.waiting = this.waiting.filter(({ job, sinceMs }) => {
        const isLate = sinceMs <= dueMs || this.isAbandoned(job);
        if (isLate) late.push(job);
        return !isLate;
      });
      for (const job of late) {
        if (this.isAbandoned(job)) this.drop(job);
        else this.refuse(job);
      }
      this.sweepSoon();
    });
  }

  private refuse(job: QueuedJob): void {
    this.refused++;
    job.refuse(new RingraftError('BUSY', `too many ${this.name} are waiting on this node. Retry later`));
  }

  private drop(job: QueuedJob): void {
    this.dropped++;
    job.refuse(
      new RingraftError(
        'TIMEOUT',
        `timed out while waiting for other ${this.name} on this node. Retry, or raise the timeout`,
      ),
    );
  }
}
