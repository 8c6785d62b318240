/** Process control behind an interface, so that tests need no real processes. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { type Clock, messageOf, pollUntil, RingraftError, systemClock } from '../../base/index.js';
import { availableMemoryVariable } from '../../protocol/config/index.js';
import { isRunning, type LocalProcess, processOf } from './process-info.js';

export type LocalProcesses = {
  /** Starts a detached process, and appends its output to the log. */
  start(command: string, args: readonly string[], logPath: string): LocalProcess;
  isRunning(target: LocalProcess): boolean;
  /**
   * Signals the process that was started, never a later one with the same id. Returns false if it is no longer running.
   */
  signal(target: LocalProcess, signal: NodeJS.Signals): boolean;
};

/**
 * The glibc malloc settings for nodes. The user's environment overrides these and `brokerEnv`.
 *
 * Socket buffers of 64 KiB, messages and small long-lived objects share the heap. Few arenas, and returning allocations
 * of 256 KiB or more to the system, keep fragmentation low; the 64 KiB buffers are allocated too often to be returned
 * each time.
 *
 * Large allocations may use huge pages, because key lookups touch all of a node's memory. Node's own code does not
 * (`--use-largepages`), because the nodes of a machine could then no longer share it.
 */
export const allocatorEnv: Readonly<Record<string, string>> = {
  MALLOC_ARENA_MAX: '2',
  MALLOC_MMAP_THRESHOLD_: '262144',
  MALLOC_TRIM_THRESHOLD_: '1048576',
  MALLOC_TOP_PAD_: '262144',
  GLIBC_TUNABLES: 'glibc.malloc.hugetlb=1',
};

/** Gives nodes the smallest default sizes, because a local cluster shares its machine with everything else. */
export const smallNodeEnv: Readonly<Record<string, string>> = { [availableMemoryVariable]: '512MiB' };

/**
 * Limits nats-server to a quarter of the cores. By default its idle threads spin on all of them, which costs 14 to 18 %
 * more CPU time per put beside busy nodes (docs/performance.md).
 */
export const brokerEnv = (cores: number): Readonly<Record<string, string>> => ({
  GOMAXPROCS: String(Math.max(1, Math.floor(cores / 4))),
});

/** Starts a detached process with exactly this environment, and appends its output to the log. */
export function startDetached(
  command: string,
  args: readonly string[],
  logPath: string,
  env: NodeJS.ProcessEnv,
): LocalProcess {
  const log = openSync(logPath, 'a');
  const child: ChildProcess = spawn(command, args, { detached: true, stdio: ['ignore', log, log], env });
  closeSync(log);
  child.on('error', () => {});
  if (child.pid === undefined)
    throw new RingraftError('UNREACHABLE', `cannot start ${command}: check that it exists and is executable`);
  child.unref();
  return processOf(child.pid);
}

export const systemProcesses: LocalProcesses = {
  start: (command, args, logPath) =>
    startDetached(command, args, logPath, {
      ...allocatorEnv,
      ...smallNodeEnv,
      ...brokerEnv(availableParallelism()),
      ...process.env,
      // NATS_URL names the cluster that kvctl talks to. A node would mistake it for its own server.
      NATS_URL: undefined,
    }),
  isRunning,
  signal(target, signal) {
    if (!isRunning(target)) return false;
    try {
      process.kill(target.pid, signal);
    } catch (cause) {
      throw new RingraftError(
        'DENIED',
        `cannot signal process ${target.pid}: ${messageOf(cause)}. Run this as the user who started the cluster`,
        { cause },
      );
    }
    return true;
  },
};

/** `command` is the program followed by its arguments. */
export function startCommand(processes: LocalProcesses, command: readonly string[], logPath: string): LocalProcess {
  const [program = '', ...args] = command;
  return processes.start(program, args, logPath);
}

/** The system interfaces that a local cluster uses, which tests replace. */
export type LocalSystem = { readonly processes: LocalProcesses; readonly clock: Clock };

export const realSystem: LocalSystem = { processes: systemProcesses, clock: systemClock };

const pollMs = 20;

/** Returns false if a process is still running after the timeout. */
export function waitUntilStopped(
  { processes, clock }: LocalSystem,
  targets: readonly LocalProcess[],
  timeoutMs: number,
): Promise<boolean> {
  const areStopped = (): boolean => !targets.some((target) => processes.isRunning(target));
  return pollUntil(areStopped, { clock, intervalMs: pollMs, timeoutMs });
}
