/** A persistent shell that runs the pages' commands in order. The working directory, variables and files carry over. */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Duplex, Writable } from 'node:stream';
import type { InProcessKvctl } from './in-process-kvctl.js';

/** Marks the end of a command's output. No page prints it. */
const endMark = '\u0004 end of the command';

const spawnKvctlCommand = 'command kvctl "$@"';

/**
 * Sends the number of arguments, the directory, where the output goes and the arguments to the test, and executes its
 * response. The test sees neither the command's input nor the shell's variables, so with those kvctl is a process.
 */
const kvctlFunction = `kvctl() {
  if [[ ! -c /dev/stdin || -n "\${!KV*}\${!NATS_URL*}" ]]; then ${spawnKvctlCommand}; return; fi
  local response output=redirected
  [[ /dev/fd/1 -ef /dev/fd/5 ]] && output=shown
  printf '%s\\0' $# "$PWD" $output "$@" >&4
  IFS= read -r -d '' -u 4 response
  eval "$response" 4<&-
}`;

/** Commands arrive on a separate channel, so that one cannot read the next as its input. */
const commandLoopScript = `exec 2>&1 5>&1
${kvctlFunction}
while IFS= read -r -d '' -u 3 command; do
  eval "$command" </dev/null 3<&-
  printf '\\n%s%s\\n' $? '${endMark}'
done`;

const endPattern = new RegExp(String.raw`\n(\d+)${endMark}`);

/** `output` has standard output and error, interleaved. */
type CommandResult = { readonly output: string; readonly exitCode: number };

export type ShellOptions = {
  readonly directory: string;
  readonly environment: NodeJS.ProcessEnv;
  readonly kvctl: InProcessKvctl;
};

function serveKvctl(channel: Duplex, kvctl: InProcessKvctl): void {
  let request = '';
  // `Shell.run` reports a shell that has ended.
  channel.on('error', () => {});
  channel.setEncoding('utf8').on('data', async (text: string) => {
    request += text;
    const [argumentCount, directory = '', output, ...args] = request.split('\0').slice(0, -1);
    if (output === undefined || args.length < Number(argumentCount)) return;
    request = '';
    channel.write(`${(await kvctl.run(directory, args, output === 'redirected')) ?? spawnKvctlCommand}\0`);
  });
}

const runningShells = new Set<Shell>();

export class Shell {
  private readonly child: ChildProcess;
  private output = '';
  private onChange: () => void = () => {};
  private hasEnded = false;

  constructor({ directory, environment, kvctl }: ShellOptions) {
    this.child = spawn('bash', ['-c', commandLoopScript], {
      cwd: directory,
      env: environment,
      stdio: ['ignore', 'pipe', 'ignore', 'pipe', 'pipe'],
      // The shell gets its own process group, so that background processes end with it.
      detached: true,
    });
    this.child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.output += text;
      this.onChange();
    });
    serveKvctl(this.child.stdio[4] as Duplex, kvctl);
    runningShells.add(this);
    this.child.on('close', () => {
      runningShells.delete(this);
      this.hasEnded = true;
      this.onChange();
    });
  }

  /** If the command exceeds the limit, the shell is ended and this throws. */
  async run(command: string, timeoutMs: number): Promise<CommandResult> {
    this.output = '';
    const timer = setTimeout(() => this.stop(), timeoutMs);
    const finished = new Promise<void>((resolve) => {
      this.onChange = () => {
        if (this.hasEnded || this.output.includes(endMark)) resolve();
      };
    });
    (this.child.stdio[3] as Writable).write(`${command}\0`);
    this.onChange();
    await finished;
    clearTimeout(timer);
    const end = endPattern.exec(this.output);
    if (end === null) throw new Error(`it came to no end, and printed:\n${this.output}`);
    return { output: this.output.slice(0, end.index), exitCode: Number(end[1]) };
  }

  static stopAll(): void {
    for (const shell of runningShells) shell.stop();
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
