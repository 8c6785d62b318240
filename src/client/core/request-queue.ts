/**
 * The unsettled requests of a pipeline: those in flight and those that wait for admission. There is no timer per
 * request. One sweep runs while there are any, in which the pipeline checks deadlines and retries.
 */
import type { Clock } from '../../base/index.js';
import { AdmissionQueue, type Expiring } from './admission-queue.js';
import { type Listed, LiveList } from './live-list.js';
import { sweepIntervalMs, waitingSweepIntervalMs } from './retry-policy.js';

export class RequestQueue<Request extends Listed & Expiring> {
  readonly live = new LiveList<Request>();
  readonly waiting = new AdmissionQueue<Request>();
  private isSweepScheduled = false;
  private nextExpiryMs = 0;
  isClosed = false;

  constructor(
    private readonly clock: Clock,
    private readonly sweep: (nowMs: number) => void,
  ) {}

  get size(): number {
    return this.live.size + this.waiting.length;
  }

  scheduleSweep(afterMs = sweepIntervalMs): void {
    if (this.isSweepScheduled || this.isClosed || this.size === 0) return;
    this.isSweepScheduled = true;
    this.clock.after(afterMs, () => {
      this.isSweepScheduled = false;
      if (this.isClosed) return;
      this.sweep(this.clock.nowMs());
      this.scheduleSweep();
    });
  }

  /** Removes the waiting requests that are past their deadline, at most once per `waitingSweepIntervalMs`. */
  expireWaiting(nowMs: number, onExpired: (request: Request) => void): void {
    if (nowMs < this.nextExpiryMs) return;
    this.nextExpiryMs = nowMs + waitingSweepIntervalMs;
    this.waiting.expire(nowMs, onExpired);
  }
}
