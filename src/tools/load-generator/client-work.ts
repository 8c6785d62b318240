/** What a load costs the process that makes it, while answers are counted: near its limits, it is what is measured. */
import { performance } from 'node:perf_hooks';

export type ClientWork = {
  readonly cpuSeconds: number;
  /** Part of the time in which the event loop had something to do. */
  readonly busy: number;
};

export class ClientMeter {
  private cpu = process.cpuUsage();
  private loop = performance.eventLoopUtilization();
  private found: ClientWork | undefined;

  /** From here on. */
  begin(): void {
    this.cpu = process.cpuUsage();
    this.loop = performance.eventLoopUtilization();
  }

  /** Up to the first call. */
  end(): ClientWork {
    if (this.found === undefined) {
      const { user, system } = process.cpuUsage(this.cpu);
      const { utilization } = performance.eventLoopUtilization(this.loop);
      this.found = { cpuSeconds: (user + system) / 1e6, busy: utilization };
    }
    return this.found;
  }
}
