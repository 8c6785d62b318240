/** CPU time, disk writes and memory of other processes, from /proc. Only memory is also known without it, on macOS. */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { procStatFields } from '../../../src/tools/local-cluster/process-info.js';

export const hasProcFiles = (): boolean => existsSync('/proc/self/stat');

let ticksPerSecond: number | undefined;

/** The sum of a user time and the system time that follows it. Fields are numbered as in proc(5). */
function readCpuSeconds(pid: number, userField: number): number {
  ticksPerSecond ??= Number(execFileSync('getconf', ['CLK_TCK'], { encoding: 'utf8' }));
  const fields = procStatFields(pid);
  if (fields.length === 0) throw new Error(`no process ${pid}`);
  // `procStatFields` starts at field 3.
  return (Number(fields[userField - 3]) + Number(fields[userField - 2])) / ticksPerSecond;
}

/** User and system time of all threads of a process since its start. */
export const cpuSeconds = (pid: number): number => readCpuSeconds(pid, 14);

/** User and system time of all children of this process that have exited. */
export const exitedChildrenCpuSeconds = (): number => readCpuSeconds(process.pid, 16);

/** The processor time with nanosecond resolution, but without threads that have ended. */
export function threadCpuSeconds(pid: number, threads = readdirSync(`/proc/${pid}/task`)): number {
  const nanoseconds = (thread: string): number => {
    try {
      return Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10);
    } catch (error) {
      if (existsSync(`/proc/${pid}/task/${thread}`)) throw error;
      return 0;
    }
  };
  return threads.reduce((sum, thread) => sum + nanoseconds(thread), 0) / 1e9;
}

const readProcField = (pid: number, file: string, name: string): number =>
  Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(readFileSync(`/proc/${pid}/${file}`, 'utf8'))?.[1]);

/** The bytes that a process has caused to be written to storage since its start. */
export const diskBytesWritten = (pid: number): number => readProcField(pid, 'io', 'write_bytes');

export function residentBytes(pid: number): number {
  const kilobytes = hasProcFiles()
    ? readProcField(pid, 'status', 'VmRSS')
    : Number(execFileSync('ps', ['-o', 'rss=', '-p', String(pid)], { encoding: 'utf8' }).trim());
  if (!(kilobytes > 0)) throw new Error(`no process ${pid}`);
  return kilobytes * 1024;
}

/** Peak resident memory since the process started. Without /proc it is the current value. NaN for a zombie. */
export const peakResidentBytes = (pid: number): number =>
  hasProcFiles() ? 1024 * readProcField(pid, 'status', 'VmHWM') : residentBytes(pid);

/** The other processes whose command line contains this text. */
export const processesWith = (text: string): readonly number[] =>
  readdirSync('/proc')
    .map(Number)
    .filter((pid) => {
      try {
        return pid !== process.pid && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(text);
      } catch {
        return false;
      }
    });
