/** Says what the tour is doing whenever it has printed nothing for three seconds. */
import type { Clock } from '../../../base/index.js';

const maxSilenceMs = 3000;

export class ActivityReporter {
  private activity: string | undefined;
  private startedMs = 0;
  private isStopped = false;
  private timer: ReturnType<Clock['after']> | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly write: (line: string) => void,
  ) {}

  /** `activity` is undefined while there is nothing to report. */
  setActivity(activity: string | undefined): void {
    this.activity = activity;
    this.startedMs = this.clock.nowMs();
    this.restartSilenceTimer();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  restartSilenceTimer(): void {
    this.timer?.cancel();
    if (this.activity === undefined || this.isStopped) return;
    this.timer = this.clock.after(maxSilenceMs, () => {
      this.write(`  still ${this.activity} (${Math.round((this.clock.nowMs() - this.startedMs) / 1000)} s)\n`);
      this.restartSilenceTimer();
    });
  }
}
