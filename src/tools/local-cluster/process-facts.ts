/** What the kernel says of a process that was started, and whether it is still that one. */
import { readFileSync } from 'node:fs';

export type LocalProcess = {
  readonly pid: number;
  /** Start time from the kernel where it tells: a process id may be used again by another process. */
  readonly startTime: string | undefined;
};

/** What the kernel says of a process, from its third field on; nothing where it cannot be told. */
export function statOf(pid: number): readonly string[] {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  } catch {
    return [];
  }
}

/** The kernel's start time of a process; undefined where it cannot be told. */
export const startTimeOf = (pid: number): string | undefined => statOf(pid)[19];

/** Whether it was stopped by SIGSTOP and has not been continued. */
export const isPaused = ({ pid }: LocalProcess): boolean => statOf(pid)[0] === 'T';

export function isRunning({ pid, startTime }: LocalProcess): boolean {
  // 0 would mean every process of this group.
  if (pid <= 0) return false;
  try {
    process.kill(pid, 0);
  } catch (error) {
    // It runs, as another user.
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') return false;
  }
  // Ended, and its parent has not looked yet.
  if (statOf(pid)[0] === 'Z') return false;
  return startTime === undefined || startTimeOf(pid) === startTime;
}

export const processOf = (pid: number): LocalProcess => ({ pid, startTime: startTimeOf(pid) });
