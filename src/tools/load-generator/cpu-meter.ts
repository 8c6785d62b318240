/**
 * Measures the CPU use of the load generator itself. If it is near saturation, the results show the generator's limit
 * and not the cluster's.
 */
import { performance } from 'node:perf_hooks';

export type GeneratorCpuUsage = {
  readonly cpuSeconds: number;
  /** The event loop utilization, from 0 to 1. */
  readonly utilization: number;
};

export class GeneratorCpuMeter {
  private startCpuUsage = process.cpuUsage();
  private startLoopUsage = performance.eventLoopUtilization();
  private result: GeneratorCpuUsage | undefined;

  /** Starts the measurement again from now. */
  begin(): void {
    this.startCpuUsage = process.cpuUsage();
    this.startLoopUsage = performance.eventLoopUtilization();
  }

  /** Ends the measurement. Later calls return the same result. */
  end(): GeneratorCpuUsage {
    if (this.result === undefined) {
      const { user, system } = process.cpuUsage(this.startCpuUsage);
      const { utilization } = performance.eventLoopUtilization(this.startLoopUsage);
      this.result = { cpuSeconds: (user + system) / 1e6, utilization };
    }
    return this.result;
  }
}
