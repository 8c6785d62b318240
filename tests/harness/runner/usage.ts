/** Measures the time that a test file takes in a process that it shares with others. */
import { procStatFields } from '../../../src/tools/local-cluster/process-info.js';

export type TimeUsage = { durationMs: number; cpuMs: number };

const tickMs = 10;

/** The CPU time of the child processes that have ended: `cutime` and `cstime` in proc(5). Only Linux reports it. */
function childCpuMs(): number {
  const [userTicks = 0, systemTicks = 0] = procStatFields(process.pid).slice(13, 15).map(Number);
  return (userTicks + systemTicks) * tickMs;
}

let previousTotal: TimeUsage = { durationMs: 0, cpuMs: 0 };

/** Adds what the process has used since the previous call, or since its start, to `usage`. */
export function chargeUsage(usage: TimeUsage = { durationMs: 0, cpuMs: 0 }): TimeUsage {
  const { user, system } = process.cpuUsage();
  const total = { durationMs: performance.now(), cpuMs: (user + system) / 1000 + childCpuMs() };
  usage.durationMs += total.durationMs - previousTotal.durationMs;
  usage.cpuMs += total.cpuMs - previousTotal.cpuMs;
  previousTotal = total;
  return usage;
}
