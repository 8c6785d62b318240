/**
 * The command of `kvctl lock`, together with the processes that it starts.
 *
 * Without a controlling terminal, the command gets a process group of its own. Node can create one only together with a new session, which would
 * cut the command off from /dev/tty and job control. So at a terminal the command stays in kvctl's group, and its processes are recognised by
 * their ancestry and by an environment variable that they inherit.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, openSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { findProcesses, type JobIdentity, killProcesses, sendSignal, signalProcesses } from './job-processes.js';
import { startWatchdog, type Watchdog } from './job-watchdog.js';
import type { ProcessRow } from './process-table.js';

/** The grace period between SIGTERM and SIGKILL. */
const killGraceMs = 5000;
const pollMs = 50;

function hasControllingTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return true;
  } catch {
    return false;
  }
}

const pidsOf = (rows: readonly ProcessRow[]): readonly number[] => rows.map(({ pid }) => pid);

const exitCodeForSignal = (signal: NodeJS.Signals): number => 128 + constants.signals[signal];

export class Job {
  readonly sharesTerminal = hasControllingTerminal();
  /** The random part is in the variable's name, so that a nested `kvctl lock` does not overwrite it. */
  private readonly marker = `KV_JOB_${randomBytes(8).toString('hex')}`;
  private child: ChildProcess | undefined;
  private watchdog: Watchdog | undefined;
  /** The job's processes at the last poll. */
  private knownPids: readonly number[] = [];
  private isEndRequested = false;
  /**
   * The job's processes when HUP, USR1 or USR2 was last forwarded, by the exit code of a death by that signal. They join
   * `knownPids` only after such a death, because a daemon may survive the signal and run until these pids are reused.
   */
  private readonly pidsBySignalExitCode = new Map<number, readonly number[]>();
  private termination: Promise<void> | undefined;

  constructor(
    private readonly commandArgs: readonly string[],
    private readonly environment: NodeJS.ProcessEnv,
  ) {}

  /**
   * Resolves with the exit code as a shell reports it. If the job was asked to end, or the command died of a signal, all
   * its processes have ended by then.
   */
  async run(): Promise<number> {
    const [command = '', ...args] = this.commandArgs;
    const env = { ...this.environment, [this.marker]: '1' };
    this.watchdog = startWatchdog(this.identity);
    try {
      const child = spawn(command, args, { stdio: 'inherit', env, detached: !this.sharesTerminal });
      this.child = child;
      this.watchdog.update(this.identity);
      const code = await new Promise<number>((resolve, reject) => {
        // A signal that cannot be forwarded is an error too, but the command still runs and needs its lock.
        child.on('error', (error) => child.pid === undefined && reject(error));
        child.on('close', (exitCode, signal) => resolve(exitCode ?? exitCodeForSignal(signal as NodeJS.Signals)));
      });
      this.knownPids = [...this.knownPids, ...(this.pidsBySignalExitCode.get(code) ?? [])];
      if (this.isEndRequested || child.signalCode !== null || this.pidsBySignalExitCode.has(code)) this.terminate();
      await this.termination;
      return code;
    } finally {
      this.watchdog.dismiss();
    }
  }

  private get identity(): JobIdentity {
    const { marker, group, child, knownPids } = this;
    const pid = child?.exitCode === null && child.signalCode === null ? child.pid : undefined;
    return { marker, group, pids: pid === undefined ? knownPids : [pid, ...knownPids] };
  }

  /** The command's own process group, if it has one. */
  private get group(): number | undefined {
    return this.sharesTerminal ? undefined : this.child?.pid;
  }

  /** Records that the job was asked to end. Once the command has exited, its remaining processes are terminated too. */
  recordEndRequest(): void {
    this.isEndRequested = true;
    this.refreshProcesses();
  }

  /**
   * Forwards a signal that kvctl received. HUP, USR1 and USR2 go only to the command's own process: a daemon reloads on
   * them, but they would kill its child processes. They end the job only if the command dies of them.
   */
  forwardSignal(signal: NodeJS.Signals): void {
    const isEndRequest = signal !== 'SIGHUP' && signal !== 'SIGUSR1' && signal !== 'SIGUSR2';
    if (isEndRequest) this.recordEndRequest();
    else this.pidsBySignalExitCode.set(exitCodeForSignal(signal), pidsOf(findProcesses(this.identity)));
    if (!isEndRequest || this.group === undefined) this.child?.kill(signal);
    else sendSignal(-this.group, signal);
  }

  /** Sends TERM to all processes of the job, and KILL to those that outlast the grace period. */
  terminate(): void {
    this.termination ??= (async () => {
      signalProcesses(this.refreshProcesses(), this.group, 'SIGTERM');
      const deadlineMs = performance.now() + killGraceMs;
      while (this.refreshProcesses().length > 0 && performance.now() < deadlineMs) await sleep(pollMs);
      await killProcesses(this.identity);
    })();
  }

  /** Finds the job's processes, and remembers them. */
  private refreshProcesses(): readonly ProcessRow[] {
    const jobProcesses = findProcesses(this.identity);
    this.knownPids = pidsOf(jobProcesses);
    this.watchdog?.update(this.identity);
    return jobProcesses;
  }
}
