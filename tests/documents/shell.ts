/** A persistent shell that runs a page's commands in order. The working directory, variables and files carry over. */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Duplex, Writable } from 'node:stream';
import type { WarmKvctl } from './warm-kvctl.js';

/** Marks the end of a command's output. No page prints it. */
const endMark = '\u0004 end of the command';

const startKvctl = 'command kvctl "$@"';

/**
 * Sends the number of arguments, the directory and the arguments to the test, and executes its response. The test sees
 * neither the command's input nor the shell's variables, so with those kvctl is a process.
 */
const kvctlFunction = `kvctl() {
  if [[ ! -c /dev/stdin || -n "\${!KV*}\${!NATS_URL*}" ]]; then ${startKvctl}; return; fi
  local response
  printf '%s\\0' $# "$PWD" "$@" >&4
  IFS= read -r -d '' -u 4 response
  eval "$response" 4<&-
}`;

/** Commands arrive on a separate channel, so that one cannot read the next as its input. */
const loop = `exec 2>&1
${kvctlFunction}
while IFS= read -r -d '' -u 3 command; do
  eval "$command" </dev/null 3<&-
  printf '\\n%s\\n' '${endMark}'
done`;

export type Surroundings = {
  readonly directory: string;
  readonly environment: NodeJS.ProcessEnv;
  readonly kvctl: WarmKvctl;
};

function serveKvctl(channel: Duplex, kvctl: WarmKvctl): void {
  let request = '';
  // `Shell.run` reports a shell that has ended.
  channel.on('error', () => {});
  channel.setEncoding('utf8').on('data', async (text: string) => {
    request += text;
    const [count, directory, ...args] = request.split('\0').slice(0, -1);
    if (directory === undefined || args.length < Number(count)) return;
    request = '';
    channel.write(`${(await kvctl.run(directory, args)) ?? startKvctl}\0`);
  });
}

const running = new Set<Shell>();

export class Shell {
  private readonly child: ChildProcess;
  private output = '';
  private changed: () => void = () => {};
  private hasEnded = false;

  constructor({ directory, environment, kvctl }: Surroundings) {
    this.child = spawn('bash', ['-c', loop], {
      cwd: directory,
      env: environment,
      stdio: ['ignore', 'pipe', 'ignore', 'pipe', 'pipe'],
      // The shell gets its own process group, so that background processes end with it.
      detached: true,
    });
    this.child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.output += text;
      this.changed();
    });
    serveKvctl(this.child.stdio[4] as Duplex, kvctl);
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
