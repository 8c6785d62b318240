/** Follows the examples of pages, one after the other, in one shell and on one cluster. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { newestFeatureLevel } from '../../src/base/index.js';
import { connect } from '../../src/client/connection/index.js';
import { type LocalState, localAdminConfig, readState, serverUrlsOf } from '../../src/tools/local-cluster/index.js';
import { freePort } from '../support/free-port.js';
import { checkSettled } from '../support/real-cluster/settled.js';
import { until } from '../support/until.js';
import { type HiddenStep, hiddenSteps } from './between-commands.js';
import type { Example, PageCommand, PageProgram } from './blocks.js';
import { type ExampleWorkspace, stopClustersBelow } from './example-workspace.js';
import { isSameLine, isSameText, linesOf } from './printed.js';
import { Shell } from './shell.js';

/** A difference between an example's behaviour and the page. */
export type PageMismatch = {
  readonly line: number;
  readonly example: string;
  readonly expected: string;
  readonly printed: string;
};

/** Far more than any example takes on a busy machine. */
const timeoutMs = 120_000;
/** The port of NATS that pages show. It is replaced, so that only the test's own cluster is contacted. */
const documentedNatsPortPattern = /(?<=127\.0\.0\.1:|--port )4222\b/g;
/** The directory that pages show. */
const documentedDirectory = '/srv/demo';
/** The port on which a page's own service listens. */
const documentedPortPattern = /\b8080\b/g;

const startsClusterPattern = /\bkvctl up\b/;
const stopsClusterPattern = /\bkvctl down\b/;
/** A command that runs a program of the page to its end. */
const runsProgramPattern = /^node (--test )?[\w-]+\.m?[jt]s\b[^&]*$/;

/** Interrupts a command once it has printed that many lines, or after a minute. */
const withInterrupt = (command: string, lineCount: number): string => `(
  : > .printed
  exec ${command} >> .printed 2>&1 &
  for _ in {1..600}; do [ "$(wc -l < .printed)" -ge ${lineCount} ] && break; sleep 0.1; done
  kill -INT $!; wait; cat .printed
)`;

/** Follows a program's last line. The timer fires only if something else keeps the process alive. */
const endGuard = `globalThis.setTimeout(() => {
  console.log('the program does not end: close its connections');
  process.exit(1);
}, 20_000).unref();`;

export type DocumentPage = {
  readonly path: string;
  readonly examples: readonly Example[];
  /** Whether all commands run a second time, and not only the programs. */
  readonly isRepeatedWhole: boolean;
};

export class Reader {
  private readonly directory: string;
  private readonly shell: Shell;
  private readonly mismatches: PageMismatch[] = [];
  private readonly secondRuns: (() => Promise<void>)[] = [];
  private readonly takenSteps = new Set<HiddenStep>();
  private servicePort = 0;

  constructor({ directory, environment, kvctl }: ExampleWorkspace) {
    this.directory = directory;
    this.shell = new Shell({ directory, environment, kvctl });
  }

  async follow(page: DocumentPage): Promise<readonly PageMismatch[]> {
    this.servicePort = await freePort();
    const [first] = page.examples;
    const startsCluster = first?.kind === 'session' && /^(npx )?kvctl up\b/.test(first.commands[0]?.text ?? '');
    // Only a run of single pages can begin without the README's cluster.
    if (!startsCluster && readState(join(this.directory, '.ringraft')) === undefined) {
      await this.runOrThrow('kvctl up');
      await this.untilSettled();
    }
    for (const example of page.examples) {
      if (example.kind === 'file') this.writeFile(example.name, example.text.trimStart());
      else if (example.kind === 'program') await this.runProgram(example);
      else for (const command of example.commands) await this.runCommand(page, command);
    }
    await this.runAgain();
    const untaken = hiddenSteps.find((step) => step.page === page.path && !this.takenSteps.has(step));
    if (untaken !== undefined) throw new Error(`no command of ${page.path} matches ${untaken.after}`);
    await this.untilSettled();
    return this.mismatches.splice(0);
  }

  async stop(): Promise<void> {
    this.shell.stop();
    await stopClustersBelow(this.directory);
  }

  /** Replaces the addresses that a page shows with those of its own service and nats-server. */
  private withRealAddresses(pageText: string): string {
    const text = pageText.replace(documentedPortPattern, String(this.servicePort));
    return text.replace(documentedNatsPortPattern, () => new URL(serverUrlsOf(this.state)[0] ?? '').port);
  }

  private get state(): LocalState {
    const state = readState(join(this.directory, '.ringraft'));
    if (state === undefined) throw new Error('no cluster runs');
    return state;
  }

  private async runOrThrow(command: string): Promise<void> {
    const { output, exitCode } = await this.shell.run(command, timeoutMs);
    if (exitCode !== 0) throw new Error(`${command}: ${output}`);
  }

  /** After a start, leaderships still move to the preferred nodes. Pages show the leaders and the feature level. */
  private async untilSettled(): Promise<void> {
    const { state } = this;
    const { cluster } = state;
    const client = await connect({
      config: localAdminConfig(state),
      servers: serverUrlsOf(state),
      cluster,
      timeoutMs,
    });
    await until('the cluster has settled', () => checkSettled(client)).finally(() => client.close());
    const settledPattern = new RegExp(`: healthy$.*^level +${newestFeatureLevel}$`, 'ms');
    await until('the cluster is healthy and at its feature level', async () => {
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
    await this.runOrThrow('wait');
    for (const run of this.secondRuns.splice(0)) await run();
    await this.runOrThrow('wait');
  }

  /** Runs a command, and checks its exit code. A repeatable one runs again later. */
  private async run(line: number, example: string, command: string, isRepeatable: boolean): Promise<string> {
    const runAs = async (name: string): Promise<string> => {
      const { output, exitCode } = await this.shell.run(command, timeoutMs);
      if (exitCode !== 0) this.addMismatch(line, name, 'exit code 0', `${output}exit code ${exitCode}`);
      return output;
    };
    if (isRepeatable) this.secondRuns.push(async () => void (await runAs(`the second run of ${example}`)));
    return runAs(example);
  }

  private async runCommand(page: DocumentPage, { line, text, expectedOutput }: PageCommand): Promise<void> {
    if (!page.isRepeatedWhole && stopsClusterPattern.test(text)) await this.runAgain();
    const isInterrupted = expectedOutput.at(-1) === '^C';
    const expected = linesOf(expectedOutput.slice(0, isInterrupted ? -1 : undefined).join('\n'));
    const typed = this.withRealAddresses(text).replace(/\bnpx kvctl\b/g, 'kvctl');
    const command = isInterrupted ? withInterrupt(typed, expected.length) : typed;
    const output = await this.run(line, `$ ${text}`, command, page.isRepeatedWhole || runsProgramPattern.test(text));
    const printed = linesOf(output.replaceAll(this.directory, documentedDirectory));
    if (!isSameText(expected, printed)) this.addMismatch(line, `$ ${text}`, expected.join('\n'), printed.join('\n'));
    else if (startsClusterPattern.test(text)) await this.untilSettled();
    for (const step of hiddenSteps.filter((each) => each.page === page.path && each.after.test(text))) {
      this.takenSteps.add(step);
      await this.runOrThrow(step.script);
    }
  }

  private async runProgram(program: PageProgram): Promise<void> {
    const name = `.program-${program.line}.${program.language === 'ts' ? 'mts' : 'mjs'}`;
    this.writeFile(name, `${program.text}\n${endGuard}\n`);
    const printed = linesOf(await this.run(program.line, 'this program', `node ${name}`, true));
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
