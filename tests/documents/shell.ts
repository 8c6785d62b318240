/** A persistent shell that runs a page's commands in order. The working directory, variables and files carry over. */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Writable } from 'node:stream';

/** Marks the end of a command's output. No page prints it. */
const endMark = '\u0004 end of the command';

/** Commands arrive on a separate channel, so that one cannot read the next as its input. */
const loop = `exec 2>&1
while IFS= read -r -d '' -u 3 command; do
  eval "$command" </dev/null 3<&-
  printf '\\n%s\\n' '${endMark}'
done`;

export type Surroundings = { readonly directory: string; readonly environment: NodeJS.ProcessEnv };

const running = new Set<Shell>();

export class Shell {
  private readonly child: ChildProcess;
  private output = '';
  private changed: () => void = () => {};
  private hasEnded = false;

  constructor({ directory, environment }: Surroundings) {
    this.child = spawn('bash', ['-c', loop], {
      cwd: directory,
      env: environment,
      stdio: ['ignore', 'pipe', 'ignore', 'pipe'],
      // The shell gets its own process group, so that background processes end with it.
      detached: true,
    });
    this.child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.output += text;
      this.changed();
    });
    running.add(this);
    this.child.on('close', () => {
      running.delete(this);
      this.hasEnded = true;
      this.changed();
    });
  }

  /**
   * Returns the command's standard output and error, interleaved. If the command exceeds the limit, the shell is ended
   * and this throws.
   */
  async run(command: string, limitMs: number): Promise<string> {
    this.output = '';
    const timer = setTimeout(() => this.stop(), limitMs);
    const done = new Promise<void>((resolve) => {
      this.changed = () => {
        if (this.hasEnded || this.output.includes(endMark)) resolve();
      };
    });
    (this.child.stdio[3] as Writable).write(`${command}\0`);
    this.changed();
    await done;
    clearTimeout(timer);
    const end = this.output.indexOf(endMark);
    if (end < 0) throw new Error(`it came to no end, and printed:\n${this.output}`);
    return this.output.slice(0, end);
  }

  static stopAll(): void {
    for (const shell of running) shell.stop();
  }

  stop(): void {
    if (this.hasEnded || this.child.pid === undefined) return;
    try {
      process.kill(-this.child.pid, 'SIGKILL');
    } catch {
      // The shell has already exited.
    }
  }
}
