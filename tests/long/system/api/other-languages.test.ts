/**
 * Goal: the programs of docs/other-languages.md print what the page shows, also when they run again, when responses are
 * lost, and when nodes stop. Method: they are taken from the page, and reach a real cluster through a proxy that can
 * withhold responses. A missing language is skipped (tests/support/languages.ts), and so is a missing `nats` command.
 */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createConnection, createServer } from 'node:net';
import { join } from 'node:path';
import { connect, type NatsConnection } from 'nats';
import t from '#tap';
import { readyCluster, type TestCluster } from '../../../support/cluster.js';
import {
  buildDirectory,
  type Command,
  lackingProgram,
  removeBuildDirectory,
  run,
  toolchains,
} from '../../../support/languages.js';
import { TestProcess } from '../../../support/test-process.js';
import { until } from '../../../support/until.js';

type Test = { teardown(end: () => unknown): unknown };

t.teardown(removeBuildDirectory);

const page = readFileSync('docs/other-languages.md', 'utf8');
const pageUrl = 'nats://127.0.0.1:4222';

function blockOf(language: string): string {
  const [, block] = new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, 'ms').exec(page) ?? [];
  if (block === undefined) throw new Error(`the page has no block of ${language}`);
  return block;
}

async function connectTo(t: Test, cluster: TestCluster): Promise<NatsConnection> {
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  return nats;
}

/** Loses a response by changing the request's reply subject. The request is executed, and the response arrives here. */
class LossyProxy {
  url = '';
  /** Decides by a request's subject whether its response is lost. */
  loses: (subject: string) => boolean = () => false;
  /** The lost responses, each as its operation and its error or body. */
  readonly lost: { readonly operation: string; readonly text: string }[] = [];

  async start(t: Test, nats: NatsConnection, natsPort: number): Promise<void> {
    nats.subscribe('lost.*', {
      callback: (_, response) => {
        const text = response.headers?.get('Nats-Service-Error') || response.string();
        this.lost.push({ operation: response.subject.slice('lost.'.length), text });
      },
    });
    await nats.flush();
    const server = createServer((program) => {
      const upstream = createConnection(natsPort, '127.0.0.1');
      upstream.on('error', () => program.destroy()).pipe(program);
      program.on('error', () => {}).on('close', () => upstream.destroy());
      program.setEncoding('latin1').on('data', (text: string) => upstream.write(this.divert(text), 'latin1'));
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.teardown(() => void server.close());
    this.url = `nats://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  private divert(text: string): string {
    return text.replace(/PUB (kv\.(\w+)\S+) \S+/g, (line, subject: string, operation: string) =>
      this.loses(subject) ? `PUB ${subject} lost.${operation}` : line,
    );
  }
}

/** A program of the page, which runs until it is stopped. */
class Program {
  private readonly process: TestProcess;

  constructor(t: Test, [program, ...args]: Command) {
    this.process = new TestProcess(program, args, process.env);
    t.teardown(() => this.stop());
  }

  /** Waits until the program has printed as many lines as `expected` has, or has ended. Returns its new output. */
  async outputLike(expected: string): Promise<string> {
    const { log } = this.process;
    const hasAllLines = (): boolean => log.join('').split('\n').length >= expected.split('\n').length;
    await until(`the program prints ${expected}`, () => hasAllLines() || !this.process.isRunning);
    return log.splice(0).join('');
  }

  stop(): Promise<void> {
    return this.process.stop();
  }
}

/** The next node that completes a watch request. Only one node receives requests, so it also gets the next one. */
async function watchedNode(nats: NatsConnection, { nodeIds }: TestCluster): Promise<string> {
  type Statistics = { endpoints: { name: string; num_requests: number }[] };
  const watchesAt = async (id: string): Promise<number | undefined> => {
    const response = await nats.request(`$SRV.STATS.ringraft.test-${id}`, '', { timeout: 60_000 });
    return response.json<Statistics>().endpoints.find(({ name }) => name === 'watch')?.num_requests;
  };
  const before = await Promise.all(nodeIds.map(watchesAt));
  return until('a node serves the watch', async () => {
    const counts = await Promise.all(nodeIds.map(watchesAt));
    return nodeIds.find((_, at) => counts[at] !== before[at]);
  });
}

const programs = [
  { name: 'Go', fence: 'go', file: 'main.go' },
  { name: 'Python', fence: 'python', file: 'main.py' },
] as const;

for (const { name, fence, file } of programs) {
  const { lacking, build } = toolchains[name];
  t.test(`the program in ${name}`, { skip: lacking }, async (t) => {
    const cluster = await readyCluster(t, { shards: 2 });
    const nats = await connectTo(t, cluster);
    const proxy = new LossyProxy();
    await proxy.start(t, nats, cluster.nats.port);
    if (!blockOf(fence).includes(pageUrl)) throw new Error(`the program does not connect to ${pageUrl}`);
    const source = join(buildDirectory, file);
    writeFileSync(source, blockOf(fence).replace(pageUrl, proxy.url));
    const command = await build(source, `${source}.out`);

    let program = new Program(t, command);
    const prints = async (expected: string, fact: string): Promise<boolean> =>
      t.equal(await program.outputLike(expected), expected, fact);

    const subjectsToLose = new Set(['kv.cas.default.greeting', 'kv.incr.default.shipped']);
    proxy.loses = (subject) => subjectsToLose.delete(subject);
    await prints(blockOf('text'), 'lost responses do not change its output');
    t.strictSame(
      proxy.lost,
      [
        { operation: 'cas', text: '' },
        { operation: 'incr', text: '1' },
      ],
      'the writes whose responses were lost had succeeded',
    );
    await program.stop();

    program = new Program(t, command);
    await prints(blockOf('text'), 'a second run prints the same');
    t.equal((await cluster.output('get', 'shipped')).trim(), '1', 'the increment has counted once');

    for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
      const id = await watchedNode(nats, cluster);
      await cluster.signal(id, signal);
      await cluster.output('put', 'greeting', signal);
      await prints(`put greeting ${signal}\n`, `the watch goes on after a ${signal} of its node`);
      cluster.startNode(id);
      await cluster.untilSettled();
    }

    // The program would rightly end if it saw that its bucket is missing.
    proxy.loses = () => true;
    await until('a watch response is lost', () => proxy.lost.some(({ operation }) => operation === 'watch'));
    await cluster.output('bucket', 'rm', 'default', '--yes');
    await cluster.output('bucket', 'create', 'default');
    await cluster.output('put', 'greeting', 'anew');
    proxy.loses = () => false;
    await prints('reset\nput greeting anew\n', 'the watch reports the reset of a recreated bucket');
  });
}

/** The lines `nats req --raw SUBJECT BODY  # OUTPUT` of both pages. A line without a comment has an empty response. */
const natsRequests = [page, readFileSync('README.md', 'utf8')]
  .flatMap((text) => text.match(/^nats req .*$/gm) ?? [])
  .map((line) => {
    const [, subject, body = '', output = ''] = /^nats req --raw (\S+) (?:''|(\w+))(?: +# (.*))?$/.exec(line) ?? [];
    if (subject === undefined) throw new Error(`cannot parse this line: ${line}`);
    return { line, subject, body, output };
  });

t.test('the nats req lines', async (t) => {
  const cluster = await readyCluster(t, { shards: 2 });
  const nats = await connectTo(t, cluster);
  const twice = [...natsRequests, ...natsRequests];
  t.not(twice.length, 0);
  await t.test('their requests get the responses shown', async (t) => {
    for (const { line, subject, body, output } of twice)
      t.equal((await nats.request(subject, body, { timeout: 60_000 })).string(), output, line);
  });
  await t.test('the nats command prints them', { skip: lackingProgram('nats') }, async (t) => {
    for (const { line, subject, body, output } of twice) {
      const printed = await run(['nats', '--server', cluster.nats.url, 'req', '--raw', subject, body]);
      // Newer versions of the command print these words for an empty response.
      t.equal(printed.trim().replace(/^nil body$/, ''), output, line);
    }
  });
});
