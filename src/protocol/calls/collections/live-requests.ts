/** The requests in flight. There is no timer per request: one sweep runs while there are any. */
import type { Clock, Timer } from '../../../base/index.js';
import { sweepIntervalMs } from '../retry-policy.js';
import { InFlightList, type InFlightListItem } from './live-list.js';

export class InFlightRequestList<Request extends InFlightListItem> extends InFlightList<Request> {
  isClosed = false;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly sweep: (nowMs: number) => void,
    /** Whether the sweep has work although there is no request. */
    private readonly hasOtherWork = (): boolean => false,
  ) {
    super();
  }

  /** The action may add and remove any requests, because settling a call can start or cancel others. */
  override forEach(action: (request: Request) => void): void {
    for (const request of this.all.toReversed()) if (this.has(request)) action(request);
  }

  scheduleSweep(afterMs = sweepIntervalMs): void {
    if (this.timer === undefined && !this.isClosed && (this.size > 0 || this.hasOtherWork()))
      this.timer = this.clock.after(afterMs, this.onTimer);
  }

  cancelSweep(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  close(): void {
    this.isClosed = true;
    this.cancelSweep();
  }

  private readonly onTimer = (): void => {
    this.timer = undefined;
    this.sweep(this.clock.nowMs());
    this.scheduleSweep();
  };
}
