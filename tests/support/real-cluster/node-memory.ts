/** The memory use of processes on this machine, as Linux and macOS report it. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

/** Resident memory of a process, in bytes. */
export function residentBytes(pid: number): number {
  const kilobytes = Number(execFileSync('ps', ['-o', 'rss=', '-p', String(pid)], { encoding: 'utf8' }).trim());
  if (!(kilobytes > 0)) throw new Error(`no process ${pid}`);
  return kilobytes * 1024;
}

/**
 * Peak resident memory since the process started, in bytes. Without /proc it is the current value. NaN for a zombie.
 */
export function peakResidentBytes(pid: number): number {
  if (!existsSync('/proc/self/status')) return residentBytes(pid);
  return 1024 * Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
}
