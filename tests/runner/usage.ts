/** Measures the time that a test file takes in a process that it shares with others. */
import { existsSync, readFileSync } from 'node:fs';

export type Usage = { durationMs: number; cpuMs: number };

const statPath = '/proc/self/stat';
const tickMs = 10;

/** The CPU time of the child processes that have ended: `cutime` and `cstime` in proc(5). Only Linux reports it. */
function childCpuMs(): number {
  if (!existsSync(statPath)) return 0;
  const stat = readFileSync(statPath, 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[13]) + Number(fields[14])) * tickMs;
}

let counted: Usage = { durationMs: 0, cpuMs: 0 };

/** Adds what the process has used since the previous call, or since its start, to `usage`. */
export function charge(usage: Usage = { durationMs: 0, cpuMs: 0 }): Usage {
  const { user, system } = process.cpuUsage();
  const total = { durationMs: performance.now(), cpuMs: (user + system) / 1000 + childCpuMs() };
  usage.durationMs += total.durationMs - counted.durationMs;
  usage.cpuMs += total.cpuMs - counted.cpuMs;
  counted = total;
  return usage;
}
