/**
 * The processes of a test cluster. They stay in the supervisor's process group, so that the test process can end them all if the
 * supervisor itself is killed.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { RingraftError } from '../../base/index.js';
import { allocatorEnv, logTail, smallNodeEnv } from '../local-cluster/index.js';

type Child = { readonly process: ChildProcess; readonly exited: Promise<void> };

/** The variables that configure a node belong to the application's own cluster, not to this one. */
const environment = (): NodeJS.ProcessEnv => ({
  ...allocatorEnv,
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(NATS_URL$|KVD_)/.test(name))),
  ...smallNodeEnv,
});

export class ClusterProcesses {
  private readonly running = new Map<string, Child>();
  private readonly spawnErrors = new Map<string, string>();
  private isClosed = false;

  constructor(private readonly directory: string) {}

  logPathOf(name: string): string {
    return join(this.directory, `${name}.log`);
  }

  start(name: string, command: string, args: readonly string[]): void {
    if (this.isClosed) throw new RingraftError('CLOSED', 'the test cluster is stopped');
    const log = openSync(this.logPathOf(name), 'a');
    const child = spawn(command, args, { stdio: ['ignore', log, log], env: environment(), windowsHide: true });
    closeSync(log);
    child.on('error', ({ message }) => this.spawnErrors.set(name, message));
    const exited = new Promise<void>((resolve) => {
      child.once('close', () => {
        this.running.delete(name);
        resolve();
      });
    });
    this.running.set(name, { process: child, exited });
  }

  isRunning(name: string): boolean {
    return this.running.has(name);
  }

  /** Throws UNREACHABLE, with the end of its log, if the process has ended. */
  checkRunning(name: string): void {
    if (this.isRunning(name)) return;
    const spawnError = this.spawnErrors.get(name);
    const problem =
      spawnError === undefined
        ? `stopped. The end of its log:\n${logTail(this.logPathOf(name))}`
        : `could not be started: ${spawnError}`;
    throw new RingraftError('UNREACHABLE', `${name} of the test cluster ${problem}`);
  }

  /** Resolves once the process has ended. */
  async kill(name: string): Promise<void> {
    const child = this.running.get(name);
    child?.process.kill('SIGKILL');
    await child?.exited;
  }

  /** Kills all processes, and starts no more. */
  async close(): Promise<void> {
    this.isClosed = true;
    await Promise.all([...this.running.keys()].map((name) => this.kill(name)));
  }
}
