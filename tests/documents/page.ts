/** One page: its examples in order, in a directory and on a cluster of its own. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { newestFeatureLevel } from '../../src/base/index.js';
import { connect } from '../../src/client/connection/index.js';
import { localAdminConfig, readState, serverUrlsOf } from '../../src/tools/local-cluster/index.js';
import { freePort } from '../support/free-port.js';
import { checkSettled } from '../support/real-cluster/settled.js';
import { until } from '../support/until.js';
import type { Example, PageCommand, PageProgram } from './blocks.js';
import { type ExampleWorkspace, stopClustersBelow } from './example-workspace.js';
import { isSameLine, isSameText, linesOf } from './printed.js';
import { type CommandResult, Shell } from './shell.js';

/** A difference between an example's behaviour and the page. */
export type PageMismatch = {
  readonly line: number;
  readonly example: string;
  readonly expected: string;
  readonly printed: string;
};

/** Far more than any example takes on a busy machine. */
const timeoutMs = 120_000;
/** The address that pages show. It is replaced, so that only the page's own cluster is contacted. */
const documentedAddress = '127.0.0.1:4222';
/** The directory that pages show. */
const documentedDirectory = '/srv/demo';
/** The port on which a page's own service listens. */
const documentedPortPattern = /\b8080\b/g;

const startsClusterPattern = /\bkvctl up\b/;
const stopsClusterPattern = /\bkvctl down\b/;
/** A command that runs a program of the page to its end. */
const runsProgramPattern = /^(npx tsx|node|node --import tsx) [\w-]+\.m?[jt]s\b[^&]*$/;
/** Examples that match this get three nodes. The rest get one, which starts in a third of the processor time. */
const needsReplicasPattern = /\bkvctl (node|cluster|shard|ring)\b|leaderless/;

/** A command that runs until Ctrl-C, which a page sends after some seconds. */
const interruptedPattern = /^timeout -s INT (\d+) (.*)$/;

/** Puts off the interrupt until the command has printed as many lines as the page shows, for at most a minute more. */
const withDelayedInterrupt = (command: string, lineCount: number): string =>
  command.replace(
    interruptedPattern,
    (_, seconds: string, innerCommand: string) => `(
      exec ${innerCommand} > .printed 2>&1 &
      sleep ${seconds}
      for _ in {1..600}; do [ "$(wc -l < .printed)" -ge ${lineCount} ] && break; sleep 0.1; done
      kill -INT $!; wait; cat .printed
    )`,
  );

/** Follows a program's last line. The timer fires only if something else keeps the process alive. */
const endGuard = `globalThis.setTimeout(() => {
  console.log('the program does not end: close its connections');
  process.exit(1);
}, 20_000).unref();`;

export type DocumentPage = {
  /** The name has no spaces or slashes, because it is also the directory's. */
  readonly name: string;
  readonly examples: readonly Example[];
  /** Whether all commands run a second time, and not only the programs. */
  readonly isRepeatedWhole: boolean;
};

export class PageRun {
  private readonly directory: string;
  private readonly shell: Shell;
  private readonly mismatches: PageMismatch[] = [];
  private readonly secondRuns: (() => Promise<void>)[] = [];
  private servicePort = 0;

  constructor(
    private readonly page: DocumentPage,
    workspace: ExampleWorkspace,
  ) {
    this.directory = workspace.directoryOf(page.name);
    this.shell = new Shell({ directory: this.directory, environment: workspace.environment, kvctl: workspace.kvctl });
  }

  async run(): Promise<readonly PageMismatch[]> {
    try {
      const { examples } = this.page;
      if (examples.every(({ kind }) => kind === 'file')) return [];
      this.servicePort = await freePort();
      const commands = examples.flatMap((example) => (example.kind === 'session' ? example.commands : []));
      if (!commands.some(({ text }) => startsClusterPattern.test(text))) {
        const texts = [...commands, ...examples.filter((example) => example.kind !== 'session')].map(
          ({ text }) => text,
        );
        await this.runOrThrow(`kvctl up${texts.some((text) => needsReplicasPattern.test(text)) ? '' : ' --nodes 1'}`);
        await this.untilSettled();
      }
      for (const example of examples) {
        if (example.kind === 'file') this.writeFile(example.name, example.text.trimStart());
        else if (example.kind === 'program') await this.runProgram(example);
        else for (const command of example.commands) await this.runCommand(command);
      }
      await this.runAgain();
      return this.mismatches;
    } finally {
      this.shell.stop();
      await stopClustersBelow(this.directory);
    }
  }

  /** Replaces the addresses that a page shows with those of its own service and nats-server. */
  private withRealAddresses(pageText: string): string {
    const text = pageText.replace(documentedPortPattern, String(this.servicePort));
    if (!text.includes(documentedAddress)) return text;
    const statePath = join(this.directory, '.ringraft', 'cluster.json');
    if (!existsSync(statePath)) throw new Error(`${documentedAddress} is asked, and no cluster of this page runs`);
    return text.replaceAll(documentedAddress, new URL(JSON.parse(readFileSync(statePath, 'utf8')).brokers[0].url).host);
  }

  private async runOrThrow(command: string): Promise<void> {
    const { output, exitCode } = await this.shell.run(command, timeoutMs);
    if (exitCode !== 0) throw new Error(`${command}: ${output}`);
  }

  /** After a start, leaderships still move to the preferred nodes. Pages show the leaders and the feature level. */
  private async untilSettled(): Promise<void> {
    const state = readState(join(this.directory, '.ringraft'));
    if (state === undefined) throw new Error('no cluster of this page runs');
    const { cluster } = state;
    const client = await connect({
      config: localAdminConfig(state),
      servers: serverUrlsOf(state),
      cluster,
      timeoutMs,
    });
    await until('the new cluster has settled', () => checkSettled(client)).finally(() => client.close());
    const settledPattern = new RegExp(`: healthy$.*^level +${newestFeatureLevel}$`, 'ms');
    await until('the new cluster is healthy and at its feature level', async () => {
      const { output } = await this.shell.run('kvctl cluster status', timeoutMs);
      if (!settledPattern.test(output)) throw new Error(output);
      return true;
    });
  }

  private writeFile(name: string, text: string): void {
    writeFileSync(join(this.directory, name), this.withRealAddresses(text));
  }

  /** Second runs come as late as possible, because they change the data that later examples show. */
  private async runAgain(): Promise<void> {
    for (const run of this.secondRuns.splice(0)) await run();
  }

  private checkExitCode(line: number, example: string, expected: number, { output, exitCode }: CommandResult): void {
    if (exitCode !== expected)
      this.addMismatch(line, example, `exit code ${expected}`, `${output}exit code ${exitCode}`);
  }

  private async runCommand({ line, text, expectedOutput }: PageCommand): Promise<void> {
    const { isRepeatedWhole } = this.page;
    if (!isRepeatedWhole && stopsClusterPattern.test(text)) await this.runAgain();
    const command = this.withRealAddresses(text).replace(/\bnpx kvctl\b/g, 'kvctl');
    const run = () => this.shell.run(withDelayedInterrupt(command, expectedOutput.length), timeoutMs);
    const { output, exitCode } = await run();
    const printed = linesOf(output.replaceAll(this.directory, documentedDirectory));
    const expected = linesOf(expectedOutput.join('\n'));
    if (!isSameText(expected, printed)) this.addMismatch(line, `$ ${text}`, expected.join('\n'), printed.join('\n'));
    else if (startsClusterPattern.test(text)) await this.untilSettled();
    if (isRepeatedWhole || runsProgramPattern.test(text)) {
      this.secondRuns.push(async () => this.checkExitCode(line, `the second run of $ ${text}`, exitCode, await run()));
    }
  }

  private async runProgram(program: PageProgram): Promise<void> {
    const [name, node] = program.language === 'ts' ? ['.program.mts', 'node --import tsx'] : ['.program.mjs', 'node'];
    const run = () => {
      this.writeFile(name, `${program.text}\n${endGuard}\n`);
      return this.shell.run(`(cd '${this.directory}'; ${node} ${name})`, timeoutMs);
    };
    const result = await run();
    this.checkExitCode(program.line, 'this program', 0, result);
    if (result.exitCode === 0) {
      this.secondRuns.push(async () =>
        this.checkExitCode(program.line, 'the second run of this program', 0, await run()),
      );
    }
    const printed = linesOf(result.output);
    let nextLineIndex = 0;
    for (const { line, expectedOutput } of program.expectedLogs) {
      const matchIndex = printed.findIndex(
        (printedLine, at) => at >= nextLineIndex && isSameLine(expectedOutput, printedLine),
      );
      if (matchIndex < 0)
        this.addMismatch(line, 'this console.log', expectedOutput, printed.slice(nextLineIndex).join('\n'));
      else nextLineIndex = matchIndex + 1;
    }
  }

  private addMismatch(line: number, example: string, expected: string, printed: string): void {
    this.mismatches.push({ line, example, expected, printed });
  }
}
