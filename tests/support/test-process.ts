/** A server process of a test. Its output is collected, and it is killed if the test's process exits first. */
import { type ChildProcess, spawn } from 'node:child_process';

const runningProcesses = new Set<ChildProcess>();

process.on('exit', () => {
  for (const child of runningProcesses) child.kill('SIGKILL');
});

export class TestProcess {
  readonly child: ChildProcess;
  readonly log: string[] = [];
  private readonly closed: Promise<number | null>;
  private isExitExpected = false;

  /** `output` is a file descriptor that receives the output instead of `log`. */
  constructor(command: string, args: readonly string[], env: NodeJS.ProcessEnv, output: number | 'pipe' = 'pipe') {
    const child = spawn(command, args, { stdio: ['ignore', output, output], env });
    this.child = child;
    runningProcesses.add(child);
    for (const stream of [child.stdout, child.stderr])
      stream?.setEncoding('utf8').on('data', (text) => this.log.push(text));
    child.on('error', ({ message }) => this.log.push(message));
    this.closed = new Promise((resolve) => child.on('close', resolve));
    void this.closed.then(() => runningProcesses.delete(child));
  }

  /** The exit code. A test that asks for it expects the exit, which is then no crash. */
  get exited(): Promise<number | null> {
    this.isExitExpected = true;
    return this.closed;
  }

  get isRunning(): boolean {
    return runningProcesses.has(this.child);
  }

  get hasCrashed(): boolean {
    const { exitCode, signalCode } = this.child;
    return !this.isRunning && !this.isExitExpected && exitCode !== 0 && signalCode !== 'SIGKILL';
  }

  /** Sends the signal, and returns the exit code. Throws if another signal has ended the process. */
  async signal(signal: NodeJS.Signals): Promise<number | null> {
    this.child.kill(signal);
    const code = await this.exited;
    const { signalCode } = this.child;
    if (signalCode === null || signalCode === signal) return code;
    throw new Error(`the process crashed with ${signalCode}:\n${this.log.join('').slice(-3000)}`);
  }

  async stop(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.closed;
  }
}
