/** Finds and signals the processes of a `kvctl lock` command. kvctl and its watchdog both use it. */
import { setTimeout as sleep } from 'node:timers/promises';
import { hasEnvVariable, type ProcessRow, runningProcesses } from './process-table.js';

const pollMs = 50;
/** The time to wait for killed processes. One that belongs to another user never ends. */
const killTimeoutMs = 5000;

export type JobIdentity = {
  /** The name of an environment variable that only this job's processes have. */
  readonly marker: string;
  /** The command's own process group, if it has one. */
  readonly group: number | undefined;
  /** Processes that are known to belong to the job. An orphan can no longer be recognised by its parent. */
  readonly pids: readonly number[];
};

/** A negative `pid` is a process group. */
export function sendSignal(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has exited, or belongs to another user.
  }
}

/** Finds the processes that have one of the traits, and all their descendants. */
export function findProcesses({ marker, group, pids }: JobIdentity): readonly ProcessRow[] {
  const allProcesses = runningProcesses();
  const jobProcesses = new Set(
    allProcesses.filter((row) => pids.includes(row.pid) || row.group === group || hasEnvVariable(row.pid, marker)),
  );
  // The iteration of a set also visits the elements that are added meanwhile.
  for (const { pid } of jobProcesses) for (const row of allProcesses) if (row.parentPid === pid) jobProcesses.add(row);
  return [...jobProcesses];
}

/** Signals each process once. */
export function signalProcesses(rows: readonly ProcessRow[], group: number | undefined, signal: NodeJS.Signals): void {
  if (group !== undefined) sendSignal(-group, signal);
  for (const row of rows) if (row.group !== group) sendSignal(row.pid, signal);
}

/**
 * Kills until two searches in a row find nothing. A process may start another one before it dies, and shows no
 * environment while it loads its program.
 */
export async function killProcesses(identity: JobIdentity): Promise<void> {
  const deadlineMs = performance.now() + killTimeoutMs;
  let { pids } = identity;
  for (let emptySearches = 0; ; await sleep(pollMs)) {
    const rows = findProcesses({ ...identity, pids });
    signalProcesses(rows, identity.group, 'SIGKILL');
    pids = rows.map(({ pid }) => pid);
    emptySearches = rows.length === 0 ? emptySearches + 1 : 0;
    if (emptySearches === 2 || performance.now() >= deadlineMs) return;
  }
}
