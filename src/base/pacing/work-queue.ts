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
import type { Clock, Timer } from '../clock.js';
import { RingraftError } from '../errors.js';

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
 * clients wait for a page.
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
  readonly shouldYield: boolean;
  /** Whether other jobs are waiting for a slot. */
  readonly hasWaiters: boolean;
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

type WaitingJob = { readonly job: QueuedJob; readonly enqueuedAtMs: number };

const sweepIntervalMs = 50;
/** The share of time that all jobs together may run while slots pause in favour of point operations. */
const maxWorkTimeShare = 1 / 4;
/** Point operations count as arriving for this long after the last one. */
const foregroundLoadWindowMs = 1000;
/** Caps a slot's pause, since a job that ran long has probably waited for the disk rather than used the processor. */
const maxPauseMs = 20;

export class WorkQueue {
  private waiting: WaitingJob[] = [];
  /** The number of slots that are running a job or pausing. */
  private busySlots = 0;
  private isStartingJobs = false;
  private expirySweepTimer: Timer | undefined;
  private lastForegroundCount = 0;
  private lastForegroundMs = Number.NEGATIVE_INFINITY;
  private refused = 0;
  private dropped = 0;

  /** `name` is the plural that errors use, such as "scans". `foregroundCount` is a count that rises with every point operation. */
  constructor(
    private readonly clock: Clock,
    private readonly name: string,
    private readonly limits: WorkLimits = defaultWorkLimits,
    private readonly foregroundCount: () => number = () => 0,
  ) {}

  /** `running` and `waiting` are gauges. `refused` counts BUSY, and `dropped` jobs whose deadline had passed. */
  get stats(): Readonly<Record<'running' | 'waiting' | 'refused' | 'dropped', number>> {
    return { running: this.busySlots, waiting: this.waiting.length, refused: this.refused, dropped: this.dropped };
  }

  add(job: QueuedJob): void {
    const { maxRunningShort = 0 } = this.limits;
    if (
      job.isShort === true &&
      this.waiting.length === 0 &&
      this.busySlots < maxRunningShort &&
      !this.isAbandoned(job)
    ) {
      job.run(this.openTurn(job));
      return;
    }
    if (this.waiting.length >= this.limits.maxWaiting && this.busySlots >= this.limits.maxRunning) {
      this.refuse(job);
      return;
    }
    this.waiting.push({ job, enqueuedAtMs: this.clock.nowMs() });
    this.startWaitingJobs();
    this.scheduleExpirySweep();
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
  refuseWaitingJobs(): void {
    for (const { job } of this.waiting.splice(0)) this.refuse(job);
    this.startWaitingJobs();
  }

  /** Whether the job's caller has stopped waiting. */
  isAbandoned({ deadlineMs }: QueuedJob): boolean {
    return this.clock.nowMs() >= deadlineMs;
  }

  /** A loop, not recursion: a job may end its turn before `run` returns. */
  private startWaitingJobs(): void {
    if (this.isStartingJobs) return;
    this.isStartingJobs = true;
    try {
      while (this.busySlots < this.limits.maxRunning && this.waiting.length > 0) {
        const { job } = this.waiting.shift() as WaitingJob;
        if (this.isAbandoned(job)) this.dropAbandonedJob(job);
        else job.run(this.openTurn(job));
      }
    } finally {
      this.isStartingJobs = false;
    }
    if (this.waiting.length > 0) return;
    this.expirySweepTimer?.cancel();
    this.expirySweepTimer = undefined;
  }

  private openTurn(job: QueuedJob): WorkTurn {
    this.busySlots++;
    const startedMs = this.clock.nowMs();
    const hasWaiters = (): boolean => this.waiting.length > 0;
    const shouldYield = (): boolean => {
      const { maxTurnMs, maxSharedTurnMs } = this.limits;
      const turnMs = hasWaiters() ? maxSharedTurnMs : maxTurnMs;
      return this.clock.nowMs() - startedMs >= turnMs || this.isAbandoned(job);
    };
    let hasEnded = false;
    return {
      get shouldYield() {
        return shouldYield();
      },
      get hasWaiters() {
        return hasWaiters();
      },
      end: (workMs = Number.POSITIVE_INFINITY) => {
        if (!hasEnded) this.releaseSlot(Math.min(workMs, this.clock.nowMs() - startedMs));
        hasEnded = true;
      },
    };
  }

  private releaseSlot(elapsedMs: number): void {
    const freeSlot = (): void => {
      this.busySlots--;
      this.startWaitingJobs();
    };
    const pauseMs = Math.min(maxPauseMs, elapsedMs * (this.limits.maxRunning / maxWorkTimeShare - 1));
    if (this.hasForegroundLoad() && this.waiting.length > 0 && pauseMs > 0) this.clock.after(pauseMs, freeSlot);
    else freeSlot();
  }

  private hasForegroundLoad(): boolean {
    const [foregroundCount, nowMs] = [this.foregroundCount(), this.clock.nowMs()];
    if (foregroundCount !== this.lastForegroundCount) this.lastForegroundMs = nowMs;
    this.lastForegroundCount = foregroundCount;
    return nowMs - this.lastForegroundMs < foregroundLoadWindowMs;
  }

  private scheduleExpirySweep(): void {
    if (this.expirySweepTimer !== undefined || this.waiting.length === 0) return;
    this.expirySweepTimer = this.clock.after(sweepIntervalMs, () => {
      this.expirySweepTimer = undefined;
      const cutoffMs = this.clock.nowMs() - this.limits.maxWaitMs;
      const expiredJobs: QueuedJob[] = [];
      this.waiting = this.waiting.filter(({ job, enqueuedAtMs }) => {
        const isExpired = enqueuedAtMs <= cutoffMs || this.isAbandoned(job);
        if (isExpired) expiredJobs.push(job);
        return !isExpired;
      });
      for (const job of expiredJobs) {
        if (this.isAbandoned(job)) this.dropAbandonedJob(job);
        else this.refuse(job);
      }
      this.scheduleExpirySweep();
    });
  }

  private refuse(job: QueuedJob): void {
    this.refused++;
    job.refuse(new RingraftError('BUSY', `too many ${this.name} are waiting on this node. Retry later`));
  }

  private dropAbandonedJob(job: QueuedJob): void {
    this.dropped++;
    job.refuse(
      new RingraftError(
        'TIMEOUT',
        `timed out while waiting for other ${this.name} on this node. Retry, or raise the timeout`,
      ),
    );
  }
}
