/** Identifies a started process, and checks whether it is still running, despite the reuse of process ids. */
import { readFileSync } from 'node:fs';

export type LocalProcess = {
  readonly pid: number;
  /** The start time from the kernel, if available. It tells this process from a later one with the same id. */
  readonly startTime: string | undefined;
};

/** Returns the fields of `/proc/PID/stat` from the third on, or none if the file cannot be read. */
export function procStatFields(pid: number): readonly string[] {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  } catch {
    return [];
  }
}

/** Returns the kernel's start time of a process, or undefined if it is not available. */
const startTimeOf = (pid: number): string | undefined => procStatFields(pid)[19];

/** Whether it was stopped by SIGSTOP and has not been continued. */
export const isPaused = ({ pid }: LocalProcess): boolean => procStatFields(pid)[0] === 'T';

export function isRunning({ pid, startTime }: LocalProcess): boolean {
  // A pid of 0 would address the whole process group.
  if (pid <= 0) return false;
  try {
    process.kill(pid, 0);
  } catch (error) {
    // EPERM means that the process exists, but belongs to another user.
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') return false;
  }
  // A zombie has ended, although its parent has not reaped it yet.
  if (procStatFields(pid)[0] === 'Z') return false;
  return startTime === undefined || startTimeOf(pid) === startTime;
}

export const processOf = (pid: number): LocalProcess => ({ pid, startTime: startTimeOf(pid) });
