/** One page: its examples in order, in a directory and on a cluster of its own. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { newestFeatureLevel } from '../../src/base/index.js';
import { connect } from '../../src/client/connection/index.js';
import { localConfig, readState, serversOf } from '../../src/tools/local-cluster/index.js';
import { freePort } from '../support/nats-server.js';
import { checkSettled } from '../support/settled.js';
import { until } from '../support/until.js';
import type { Command, Example, NamedFile, Program } from './blocks.js';
import { isSameLine, isSameText, linesOf } from './printed.js';
import { Shell } from './shell.js';
import { stopClustersBelow, type Workshop } from './workshop.js';

/** A difference between an example's behaviour and the page. */
export type Difference = {
  readonly line: number;
  readonly example: string;
  readonly said: string;
  readonly printed: string;
};

/** Far more than any example takes on a busy machine. */
const limitMs = 120_000;
/** The address that pages show. It is replaced, so that only the page's own cluster is contacted. */
const shownAddress = '127.0.0.1:4222';
/** The directory that pages show. */
const shownDirectory = '/srv/demo';
/** The port on which a page's own service listens. */
const shownPort = /\b8080\b/g;

const startsCluster = /\bkvctl up\b/;
/** Examples that match this get three nodes. The rest get one, which starts in a third of the processor time. */
const needsReplicas = /\bkvctl (node|cluster|shard|ring)\b|leaderless/;

/** A command that runs until Ctrl-C, which a page sends after some seconds. */
const interrupted = /^timeout -s INT (\d+) (.*)$/;

/** Puts off the interrupt until the command has printed as many lines as the page shows, for at most a minute more. */
const withPatientInterrupt = (command: string, lines: number): string =>
  command.replace(
    interrupted,
    (_, seconds: string, running: string) => `(
      exec ${running} > .printed 2>&1 &
      sleep ${seconds}
      for _ in {1..600}; do [ "$(wc -l < .printed)" -ge ${lines} ] && break; sleep 0.1; done
      kill -INT $!; wait; cat .printed
    )`,
  );

/** The name has no spaces or slashes, because it is also the directory's. */
export type Page = { readonly name: string; readonly examples: readonly Example[] };

export class PageRun {
  private readonly directory: string;
  private readonly shell: Shell;
  private readonly differences: Difference[] = [];
  private servicePort = 0;

  constructor(
    private readonly page: Page,
    private readonly workshop: Workshop,
  ) {
    this.directory = workshop.directoryOf(page.name);
    this.shell = new Shell({ directory: this.directory, environment: workshop.environment, kvctl: workshop.kvctl });
  }

  async run(): Promise<readonly Difference[]> {
    try {
      const { examples } = this.page;
      if (examples.every(({ kind }) => kind === 'file')) return [];
      this.servicePort = await freePort();
      const commands = examples.flatMap((each) => (each.kind === 'session' ? each.commands : []));
      if (!commands.some(({ text }) => startsCluster.test(text))) {
        const texts = [...commands, ...examples.filter((each) => each.kind !== 'session')].map(({ text }) => text);
        await this.must(`kvctl up${texts.some((text) => needsReplicas.test(text)) ? '' : ' --nodes 1'}`);
        await this.untilSettled();
      }
      for (const example of examples) {
        if (example.kind === 'file') this.write(example);
        else if (example.kind === 'program') await this.runProgram(example);
        else for (const command of example.commands) await this.runCommand(command);
      }
      return this.differences;
    } finally {
      this.shell.stop();
      await stopClustersBelow(this.directory);
    }
  }

  /** Replaces the addresses that a page shows with those of its own service and nats-server. */
  private withAddress(shown: string): string {
    const text = shown.replace(shownPort, String(this.servicePort));
    if (!text.includes(shownAddress)) return text;
    const state = join(this.directory, '.ringraft', 'cluster.json');
    if (!existsSync(state)) throw new Error(`${shownAddress} is asked, and no cluster of this page runs`);
    return text.replaceAll(shownAddress, new URL(JSON.parse(readFileSync(state, 'utf8')).brokers[0].url).host);
  }

  private async must(command: string): Promise<void> {
    const printed = await this.shell.run(`${command}; echo "exit code $?"`, limitMs);
    if (!printed.trimEnd().endsWith('exit code 0')) throw new Error(`${command}: ${printed}`);
  }

  /** After a start, leaderships still move to the preferred nodes. Pages show the leaders and the feature level. */
  private async untilSettled(): Promise<void> {
    const state = readState(join(this.directory, '.ringraft'));
    if (state === undefined) throw new Error('no cluster of this page runs');
    const { cluster } = state;
    const client = await connect({
      config: localConfig(state),
      servers: serversOf(state),
      cluster,
      timeoutMs: limitMs,
    });
    await until('the new cluster has settled', () => checkSettled(client)).finally(() => client.close());
    const settled = new RegExp(`: healthy$.*^level +${newestFeatureLevel}$`, 'ms');
    await until('the new cluster is healthy and at its feature level', async () => {
      const printed = await this.shell.run('kvctl cluster status', limitMs);
      if (!settled.test(printed)) throw new Error(printed);
      return true;
    });
  }

  private write(file: NamedFile): void {
    const { name } = file;
    writeFileSync(join(this.directory, name), this.withAddress(file.text.trimStart()));
    // Older versions of Node run no TypeScript.
    if (name.endsWith('ts')) {
      const text = this.withAddress(this.workshop.compiled(this.page.name, file));
      writeFileSync(join(this.directory, name.replace(/ts$/, 'js')), text);
    }
  }

  private async runCommand({ line, text, prints }: Command): Promise<void> {
    const command = this.withAddress(text)
      .replace(/\bnpx kvctl\b/g, 'kvctl')
      .replace(/\bnode ([\w-]+\.m?)ts\b/g, 'node $1js');
    const output = await this.shell.run(withPatientInterrupt(command, prints.length), limitMs);
    const printed = linesOf(output.replaceAll(this.directory, shownDirectory));
    const said = linesOf(prints.join('\n'));
    if (!isSameText(said, printed)) this.add(line, `$ ${text}`, said.join('\n'), printed.join('\n'));
    else if (startsCluster.test(text)) await this.untilSettled();
  }

  private async runProgram(program: Program): Promise<void> {
    const compiled = this.withAddress(this.workshop.compiled(this.page.name, program));
    writeFileSync(join(this.directory, '.program.mjs'), `${compiled}\nprocess.exit();\n`);
    const command = `(cd '${this.directory}'; node --enable-source-maps .program.mjs; echo "exit code $?")`;
    const output = await this.shell.run(command, limitMs);
    const printed = linesOf(output);
    if (printed.at(-1) !== 'exit code 0') this.add(program.line, 'this program', 'exit code 0', output);
    let next = 0;
    for (const { line, prints } of program.remarks) {
      const found = printed.findIndex((each, at) => at >= next && isSameLine(prints, each));
      if (found < 0) this.add(line, 'this console.log', prints, printed.slice(next).join('\n'));
      else next = found + 1;
    }
  }

  private add(line: number, example: string, said: string, printed: string): void {
    this.differences.push({ line, example, said, printed });
  }
}
