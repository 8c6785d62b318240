/**
 * The command of `kvctl lock`, together with the processes that it starts.
 *
 * Without a controlling terminal, the command gets a process group of its own. Node can create one only together with a new session, which would
 * cut the command off from /dev/tty and job control. So at a terminal the command stays in kvctl's group, and its processes are recognised by
 * their ancestry and by the environment variables that they inherit.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasVariables, type ProcessRow, runningProcesses } from './process-table.js';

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

/** A negative `pid` is a process group. */
function send(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has exited, or belongs to another user.
  }
}

/**
 * Starts a watchdog that kills the process group if kvctl dies before it calls the returned function. A SIGKILL for
 * kvctl's own group does not reach the command's group.
 */
function killWithKvctl(group: number): () => void {
  const script = `read -r _ || kill -s KILL -- -${group}`;
  const watchdog = spawn('/bin/sh', ['-c', script], { detached: true, stdio: ['pipe', 'ignore', 'ignore'] });
  // The command runs without a watchdog on a system that has no shell.
  watchdog.on('error', () => {});
  watchdog.stdin.on('error', () => {});
  return () => void watchdog.stdin.end('\n');
}

const pidsOf = (rows: readonly ProcessRow[]): ReadonlySet<number> => new Set(rows.map(({ pid }) => pid));

export class Job {
  readonly sharesTerminal = hasControllingTerminal();
  private child: ChildProcess | undefined;
  /**
   * The job's processes at the last poll. They are remembered because an orphan can no longer be recognised by its
   * parent.
   */
  private known: ReadonlySet<number> = new Set();
  private wasAskedToEnd = false;
  /**
   * The job's processes when SIGHUP was last forwarded. They join `known` only if the command dies of that signal,
   * because a daemon may survive it and run until these pids are reused.
   */
  private atHangUp: ReadonlySet<number> | undefined;
  private termination: Promise<void> | undefined;

  constructor(
    private readonly words: readonly string[],
    private readonly environment: NodeJS.ProcessEnv,
    /** The variables added to the environment. No other job has the same values, so they identify its processes. */
    private readonly variables: Readonly<Record<string, string>>,
  ) {}

  /** Resolves with the exit code as a shell reports it. If the job was asked to end, all its processes have ended by then. */
  async run(): Promise<number> {
    const [command = '', ...rest] = this.words;
    const env = { ...this.environment, ...this.variables };
    const child = spawn(command, rest, { stdio: 'inherit', env, detached: !this.sharesTerminal });
    this.child = child;
    const dismissWatchdog = this.group === undefined ? undefined : killWithKvctl(this.group);
    try {
      const code = await new Promise<number>((resolve, reject) => {
        child.on('error', reject);
        child.on('close', (own, signal) => resolve(own ?? 128 + (signal === null ? 0 : constants.signals[signal])));
      });
      if (this.atHangUp !== undefined && code === 128 + constants.signals.SIGHUP) {
        this.known = new Set([...this.known, ...this.atHangUp]);
        this.terminate();
      }
      if (this.wasAskedToEnd) this.terminate();
      await this.termination;
      return code;
    } finally {
      dismissWatchdog?.();
    }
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
   * them, but they would kill its child processes. HUP ends the job only if the command dies of it.
   */
  pass(signal: NodeJS.Signals): void {
    const asksToEnd = signal !== 'SIGHUP' && signal !== 'SIGUSR1' && signal !== 'SIGUSR2';
    if (asksToEnd) this.noteAskedToEnd();
    if (signal === 'SIGHUP') this.atHangUp = pidsOf(this.find());
    if (!asksToEnd || this.group === undefined) this.child?.kill(signal);
    else send(-this.group, signal);
  }

  /** Sends TERM to all processes of the job, and KILL to those that outlast the grace period. */
  terminate(): void {
    this.termination ??= (async () => {
      for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
        this.signalAll(signal);
        const untilMs = performance.now() + graceMs;
        while (this.processes().length > 0 && performance.now() < untilMs) await sleep(pollMs);
        if (this.known.size === 0) return;
      }
    })();
  }

  private signalAll(signal: NodeJS.Signals): void {
    const { group } = this;
    const outside = this.processes().filter((row) => row.group !== group);
    if (group !== undefined) send(-group, signal);
    for (const { pid } of outside) send(pid, signal);
  }

  /** Finds the job's processes, and remembers them. */
  private processes(): readonly ProcessRow[] {
    const found = this.find();
    this.known = pidsOf(found);
    return found;
  }

  /** Finds the command, the members of its process group, and all their descendants. */
  private find(): readonly ProcessRow[] {
    const all = runningProcesses();
    const { child, variables } = this;
    const ownGroup = all.find(({ pid }) => pid === process.pid)?.group;
    const isCommand = (pid: number): boolean =>
      pid === child?.pid && child.exitCode === null && child.signalCode === null;
    const isMember = ({ pid, group }: ProcessRow): boolean =>
      this.sharesTerminal
        ? group === ownGroup && pid !== process.pid && hasVariables(pid, variables)
        : group === this.group;
    const found = new Set(all.filter((row) => isCommand(row.pid) || this.known.has(row.pid) || isMember(row)));
    // The iteration of a set also visits the elements that are added meanwhile.
    for (const { pid } of found) for (const row of all) if (row.parent === pid) found.add(row);
    return [...found];
  }
}
