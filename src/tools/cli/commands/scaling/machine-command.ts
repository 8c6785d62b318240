/**
 * Runs the user's shell command that starts or stops a node's machine. Names are passed as environment variables, never
 * substituted into the command.
 */
import { spawn } from 'node:child_process';
import { formatDuration, messageOf } from '../../../../base/index.js';
import type { Context } from '../../frame/context.js';

/** The grace period between SIGTERM and SIGKILL. */
const killGraceMs = 5000;

export type MachineCommand = {
  readonly text: string;
  readonly variables: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /** Aborting this signal terminates the command. */
  readonly signal: AbortSignal;
};

/** Resolves with a description of the failure, or undefined on success. The command's output goes to stderr. */
export async function runMachineCommand(
  { io, clock }: Pick<Context, 'io' | 'clock'>,
  { text, variables, timeoutMs, signal }: MachineCommand,
): Promise<string | undefined> {
  // A separate process group lets kvctl terminate all of the command's processes, and keeps Ctrl-C from reaching a node
  // that the command has started.
  const child = spawn(text, { shell: true, detached: true, stdio: ['ignore', 2, 2], env: { ...io.env, ...variables } });
  const kill = (killSignal: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, killSignal);
    } catch {
      // The command has already exited.
    }
  };
  let hasTimedOut = false;
  const terminate = (): void => {
    kill('SIGTERM');
    timers.push(clock.after(killGraceMs, () => kill('SIGKILL')));
  };
  const timers = [
    clock.after(timeoutMs, () => {
      hasTimedOut = true;
      terminate();
    }),
  ];
  signal.addEventListener('abort', terminate);
  try {
    return await new Promise((resolve) => {
      child.on('error', (error) => resolve(`could not be started: ${messageOf(error)}`));
      child.on('exit', (code, exitSignal) => {
        if (hasTimedOut) resolve(`timed out after ${formatDuration(timeoutMs)}`);
        else resolve(code === 0 ? undefined : `failed with ${exitSignal ?? `exit code ${code}`}`);
      });
    });
  } finally {
    signal.removeEventListener('abort', terminate);
    for (const timer of timers) timer.cancel();
  }
}
