/** One page: its examples in order, in a directory and on a cluster of its own. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { newestFeatureLevel } from '../../src/base/index.js';
import { connect } from '../../src/client/connection/index.js';
import { localAdminConfig, readState, serverUrlsOf } from '../../src/tools/local-cluster/index.js';
import { freePort } from '../support/free-port.js';
import { checkSettled } from '../support/real-cluster/settled.js';
import { until } from '../support/until.js';
import type { Example, NamedFile, PageCommand, PageProgram } from './blocks.js';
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
/** The address that pages show. It is replaced, so that only the page's own cluster is contacted. */
const documentedAddress = '127.0.0.1:4222';
/** The directory that pages show. */
const documentedDirectory = '/srv/demo';
/** The port on which a page's own service listens. */
const documentedPortPattern = /\b8080\b/g;

const startsClusterPattern = /\bkvctl up\b/;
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

/** The name has no spaces or slashes, because it is also the directory's. */
export type DocumentPage = { readonly name: string; readonly examples: readonly Example[] };

export class PageRun {
  private readonly directory: string;
  private readonly shell: Shell;
  private readonly mismatches: PageMismatch[] = [];
  private servicePort = 0;

  constructor(
    private readonly page: DocumentPage,
    private readonly workspace: ExampleWorkspace,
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
        if (example.kind === 'file') this.writeExampleFile(example);
        else if (example.kind === 'program') await this.runProgram(example);
        else for (const command of example.commands) await this.runCommand(command);
      }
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
    const printed = await this.shell.run(`${command}; echo "exit code $?"`, timeoutMs);
    if (!printed.trimEnd().endsWith('exit code 0')) throw new Error(`${command}: ${printed}`);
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
      const printed = await this.shell.run('kvctl cluster status', timeoutMs);
      if (!settledPattern.test(printed)) throw new Error(printed);
      return true;
    });
  }

  private writeExampleFile(file: NamedFile): void {
    const { name } = file;
    writeFileSync(join(this.directory, name), this.withRealAddresses(file.text.trimStart()));
    // Older versions of Node run no TypeScript.
    if (name.endsWith('ts')) {
      const text = this.withRealAddresses(this.workspace.compiledCodeOf(this.page.name, file));
      writeFileSync(join(this.directory, name.replace(/ts$/, 'js')), text);
    }
  }

  private async runCommand({ line, text, expectedOutput }: PageCommand): Promise<void> {
    const command = this.withRealAddresses(text)
      .replace(/\bnpx kvctl\b/g, 'kvctl')
      .replace(/\bnode ([\w-]+\.m?)ts\b/g, 'node $1js');
    const output = await this.shell.run(withDelayedInterrupt(command, expectedOutput.length), timeoutMs);
    const printed = linesOf(output.replaceAll(this.directory, documentedDirectory));
    const expected = linesOf(expectedOutput.join('\n'));
    if (!isSameText(expected, printed)) this.addMismatch(line, `$ ${text}`, expected.join('\n'), printed.join('\n'));
    else if (startsClusterPattern.test(text)) await this.untilSettled();
  }

  private async runProgram(program: PageProgram): Promise<void> {
    const compiled = this.withRealAddresses(this.workspace.compiledCodeOf(this.page.name, program));
    writeFileSync(join(this.directory, '.program.mjs'), `${compiled}\nprocess.exit();\n`);
    const command = `(cd '${this.directory}'; node --enable-source-maps .program.mjs; echo "exit code $?")`;
    const output = await this.shell.run(command, timeoutMs);
    const printed = linesOf(output);
    if (printed.at(-1) !== 'exit code 0') this.addMismatch(program.line, 'this program', 'exit code 0', output);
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
