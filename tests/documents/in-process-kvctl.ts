/**
 * Runs the kvctl commands of pages in the test's process, because starting a process costs many times what most
 * commands do. The first use of each command is left to a real process, so that its bundle and its exit are tested too.
 */
import { shellQuote } from '../../src/base/text/index.js';
import { isCommand, loadCommands } from '../../src/tools/cli/catalogue.js';
import { readCommandLine } from '../../src/tools/cli/frame/command-line.js';
import { kvctl } from '../support/kvctl.js';

/** These commands wait for a signal, or pass their standard streams on to a program. */
const needsProcessPattern = /^(watch|lock|elect|ui|exporter|autoscale|demo)\b/;

/** Pages show what these commands print at a terminal. The shell has none, so they run here even at their first use. */
const differsAtTerminalPattern = /^(status|bucket (create|index|rm))$/;

/** Such as `put` or `bucket create`. */
async function commandOf(args: readonly string[]): Promise<string> {
  const { names, operands } = await readCommandLine(args, { isCommand, loadCommands });
  return (names.length > 0 ? names : operands.slice(0, 1)).join(' ');
}

export class InProcessKvctl {
  private readonly usedCommands = new Set<string>();

  constructor(private readonly environment: NodeJS.ProcessEnv) {}

  /**
   * Returns shell code that prints the command's output and returns its exit code, or undefined if the command needs a
   * process. Calls must not overlap, because the working directory and the environment belong to the whole process.
   */
  async run(directory: string, args: readonly string[], isRedirected: boolean): Promise<string | undefined> {
    const command = await commandOf(args);
    const isOutputAtTerminal = !isRedirected && differsAtTerminalPattern.test(command);
    if (!isOutputAtTerminal && (!this.usedCommands.has(command) || needsProcessPattern.test(command))) {
      this.usedCommands.add(command);
      return undefined;
    }

    const [previousDirectory, previousEnvironment] = [process.cwd(), process.env];
    process.chdir(directory);
    process.env = { ...this.environment };
    try {
      let script = '';
      const printTo = (descriptor: number) => (text: string) => {
        script += `printf %s ${shellQuote(text)} >&${descriptor}\n`;
      };
      const { code } = await kvctl(args, { onOutput: printTo(1), onErrorOutput: printTo(2), isOutputAtTerminal });
      return `${script}return ${code}`;
    } finally {
      process.env = previousEnvironment;
      process.chdir(previousDirectory);
    }
  }
}
