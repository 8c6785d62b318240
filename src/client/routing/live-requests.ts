/** The requests in flight. There is no timer per request: one sweep runs while there are any. */
import type { Clock, Timer } from '../../base/index.js';
import { type Listed, LiveList, sweepIntervalMs } from '../core/index.js';

export class LiveRequests<Request extends Listed> extends LiveList<Request> {
  isClosed = false;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly sweep: (nowMs: number) => void,
  ) {
    super();
  }

  /** The action may add and remove any requests, because settling a call can start or cancel others. */
  override forEach(action: (request: Request) => void): void {
    for (const request of this.all.toReversed()) if (this.has(request)) action(request);
  }

  scheduleSweep(afterMs = sweepIntervalMs): void {
    if (this.timer === undefined && !this.isClosed && this.size > 0)
      this.timer = this.clock.after(afterMs, this.onTimer);
  }

  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
  }

  private readonly onTimer = (): void => {
    this.timer = undefined;
    this.sweep(this.clock.nowMs());
    this.scheduleSweep();
  };
}
