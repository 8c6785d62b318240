/**
 * Measures the CPU use of the load generator itself. If it is near saturation, the results show the generator's limit
 * and not the cluster's.
 */
import { performance } from 'node:perf_hooks';

export type ClientWork = {
  readonly cpuSeconds: number;
  /** The event loop utilization, from 0 to 1. */
  readonly busy: number;
};

export class ClientMeter {
  private cpu = process.cpuUsage();
  private loop = performance.eventLoopUtilization();
  private found: ClientWork | undefined;

  /** Starts the measurement again from now. */
  begin(): void {
    this.cpu = process.cpuUsage();
    this.loop = performance.eventLoopUtilization();
  }

  /** Ends the measurement. Later calls return the same result. */
  end(): ClientWork {
    if (this.found === undefined) {
      const { user, system } = process.cpuUsage(this.cpu);
      const { utilization } = performance.eventLoopUtilization(this.loop);
      this.found = { cpuSeconds: (user + system) / 1e6, busy: utilization };
    }
    return this.found;
  }
}
