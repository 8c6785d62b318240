/** CPU time, disk writes and memory of other processes, from /proc (Linux alone has it). */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { MeasureUsageError } from './options.js';

const statPathOf = (pid: number | 'self'): string => `/proc/${pid}/stat`;

export function requireCpuTime(): void {
  if (!existsSync(statPathOf('self')))
    throw new MeasureUsageError('CPU time is read from /proc, which this system does not have');
}

let ticksPerSecond: number | undefined;

/** The sum of a user time and the system time that follows it. Fields are numbered as in proc(5). */
function readCpuSeconds(pid: number | 'self', userField: number): number {
  ticksPerSecond ??= Number(execFileSync('getconf', ['CLK_TCK'], { encoding: 'utf8' }));
  const stat = readFileSync(statPathOf(pid), 'utf8');
  // The second field is the name in parentheses, which may hold anything.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[userField - 3]) + Number(fields[userField - 2])) / ticksPerSecond;
}

/** User and system time of all threads of a process since its start. */
export const cpuSeconds = (pid: number): number => readCpuSeconds(pid, 14);

/** User and system time of all children of this process that have exited. */
export const exitedChildrenCpuSeconds = (): number => readCpuSeconds('self', 16);

/** The processor time with nanosecond resolution, but without threads that have ended. */
export function threadCpuSeconds(pid: number): number {
  const nanoseconds = (thread: string): number => {
    try {
      return Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10);
    } catch (error) {
      if (existsSync(`/proc/${pid}/task/${thread}`)) throw error;
      return 0;
    }
  };
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + nanoseconds(thread), 0) / 1e9;
}

const readProcField = (pid: number, file: string, name: string): number =>
  Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(readFileSync(`/proc/${pid}/${file}`, 'utf8'))?.[1]);

/** The bytes that a process has caused to be written to storage since its start. */
export const diskBytesWritten = (pid: number): number => readProcField(pid, 'io', 'write_bytes');

export const peakResidentBytes = (pid: number): number => 1024 * readProcField(pid, 'status', 'VmHWM');
