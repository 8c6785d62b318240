/** A shell command of the user that starts or ends a node's machine. Its text is never changed: names reach it as variables. */
import { spawn } from 'node:child_process';
import { formatDuration, messageOf } from '../../../base/index.js';
import type { Context } from '../frame/context.js';

/** From TERM to KILL. */
const patienceMs = 5000;

export type MachineCommand = {
  readonly text: string;
  readonly variables: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /** Ends it. */
  readonly signal: AbortSignal;
};

/** Resolves with how it failed; undefined: it did not. What it prints goes to standard error. */
export async function runMachineCommand(
  { io, clock }: Pick<Context, 'io' | 'clock'>,
  { text, variables, timeoutMs, signal }: MachineCommand,
): Promise<string | undefined> {
  // In a process group of its own, so that all of it can be ended, and Ctrl-C spares a node that it has left running.
  const child = spawn(text, { shell: true, detached: true, stdio: ['ignore', 2, 2], env: { ...io.env, ...variables } });
  const kill = (how: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, how);
    } catch {
      // It has ended by itself meanwhile.
    }
  };
  let isLate = false;
  const end = (): void => {
    kill('SIGTERM');
    timers.push(clock.after(patienceMs, () => kill('SIGKILL')));
  };
  const timers = [
    clock.after(timeoutMs, () => {
      isLate = true;
      end();
    }),
  ];
  signal.addEventListener('abort', end);
  try {
    return await new Promise((resolve) => {
      child.on('error', (error) => resolve(`could not be started: ${messageOf(error)}`));
      child.on('exit', (code, killedBy) => {
        if (isLate) resolve(`did not end within ${formatDuration(timeoutMs)}`);
        else resolve(code === 0 ? undefined : `ended with ${killedBy ?? `exit code ${code}`}`);
      });
    });
  } finally {
    signal.removeEventListener('abort', end);
    for (const timer of timers) timer.cancel();
  }
}
