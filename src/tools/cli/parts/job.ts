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
import { findProcesses, type JobTraits, killProcesses, send, signalProcesses } from './job-processes.js';
import { startWatchdog, type Watchdog } from './job-watchdog.js';
import type { ProcessRow } from './process-table.js';

/** The grace period between SIGTERM and SIGKILL. */
const graceMs = 5000;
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

const exitCodeAfter = (signal: NodeJS.Signals): number => 128 + constants.signals[signal];

export class Job {
  readonly sharesTerminal = hasControllingTerminal();
  /** The random part is in the variable's name, so that a nested `kvctl lock` does not overwrite it. */
  private readonly marker = `KV_JOB_${randomBytes(8).toString('hex')}`;
  private child: ChildProcess | undefined;
  private watchdog: Watchdog | undefined;
  /** The job's processes at the last poll. */
  private known: readonly number[] = [];
  private wasAskedToEnd = false;
  /**
   * The job's processes when HUP, USR1 or USR2 was last forwarded, by the exit code of a death by that signal. They join
   * `known` only after such a death, because a daemon may survive the signal and run until these pids are reused.
   */
  private readonly atSignal = new Map<number, readonly number[]>();
  private termination: Promise<void> | undefined;

  constructor(
    private readonly words: readonly string[],
    private readonly environment: NodeJS.ProcessEnv,
  ) {}

  /**
   * Resolves with the exit code as a shell reports it. If the job was asked to end, or the command died of a signal, all
   * its processes have ended by then.
   */
  async run(): Promise<number> {
    const [command = '', ...rest] = this.words;
    const env = { ...this.environment, [this.marker]: '1' };
    this.watchdog = startWatchdog(this.traits);
    try {
      const child = spawn(command, rest, { stdio: 'inherit', env, detached: !this.sharesTerminal });
      this.child = child;
      this.watchdog.update(this.traits);
      const code = await new Promise<number>((resolve, reject) => {
        // A signal that cannot be forwarded is an error too, but the command still runs and needs its lock.
        child.on('error', (error) => child.pid === undefined && reject(error));
        child.on('close', (own, signal) => resolve(own ?? exitCodeAfter(signal as NodeJS.Signals)));
      });
      this.known = [...this.known, ...(this.atSignal.get(code) ?? [])];
      if (this.wasAskedToEnd || child.signalCode !== null || this.atSignal.has(code)) this.terminate();
      await this.termination;
      return code;
    } finally {
      this.watchdog.dismiss();
    }
  }

  private get traits(): JobTraits {
    const { marker, group, child, known } = this;
    const pid = child?.exitCode === null && child.signalCode === null ? child.pid : undefined;
    return { marker, group, pids: pid === undefined ? known : [pid, ...known] };
  }

  /** The command's own process group, if it has one. */
  private get group(): number | undefined {
    return this.sharesTerminal ? undefined : this.child?.pid;
  }

  /** Records that the job was asked to end. Once the command has exited, its remaining processes are terminated too. */
  noteAskedToEnd(): void {
    this.wasAskedToEnd = true;
    this.processes();
  }

  /**
   * Forwards a signal that kvctl received. HUP, USR1 and USR2 go only to the command's own process: a daemon reloads on
   * them, but they would kill its child processes. They end the job only if the command dies of them.
   */
  pass(signal: NodeJS.Signals): void {
    const asksToEnd = signal !== 'SIGHUP' && signal !== 'SIGUSR1' && signal !== 'SIGUSR2';
    if (asksToEnd) this.noteAskedToEnd();
    else this.atSignal.set(exitCodeAfter(signal), pidsOf(findProcesses(this.traits)));
    if (!asksToEnd || this.group === undefined) this.child?.kill(signal);
    else send(-this.group, signal);
  }

  /** Sends TERM to all processes of the job, and KILL to those that outlast the grace period. */
  terminate(): void {
    this.termination ??= (async () => {
      signalProcesses(this.processes(), this.group, 'SIGTERM');
      const untilMs = performance.now() + graceMs;
      while (this.processes().length > 0 && performance.now() < untilMs) await sleep(pollMs);
      await killProcesses(this.traits);
    })();
  }

  /** Finds the job's processes, and remembers them. */
  private processes(): readonly ProcessRow[] {
    const found = findProcesses(this.traits);
    this.known = pidsOf(found);
    this.watchdog?.update(this.traits);
    return found;
  }
}
