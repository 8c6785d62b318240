/**
 * Goal: measure how soon the TypeScript client receives the next change when the node that holds its long poll goes
 * silent. Method: the node is killed, suspended, or partitioned one way, and a write follows. The measured time runs
 * from the first acknowledgement of a write started after the fault until the watch delivers it, or a newer change of
 * that key. More writes follow while the fault lasts, because the next requests may go to that node too.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connect, text } from '../../src/client/sdk/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import { inMs, summaryOf } from './figures.js';
import { type MeasuredCluster, NotYet } from './measured-cluster.js';
import { NodeLinks } from './node-links.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const kinds = ['kill', 'stop', 'mute', 'deaf'] as const;
type Kind = (typeof kinds)[number];

const titles: Readonly<Record<Kind, string>> = {
  kill: 'killed',
  stop: 'stopped, as a machine without power',
  mute: 'nothing that it says arrives',
  deaf: 'nothing arrives that is said to it',
};

const specs = {
  faults: { default: 20, least: 1, describe: 'faults of each kind' },
  'more-writes': { default: 5, least: 0, describe: 'additional writes during each fault, one at a time' },
  shards: { default: 4, least: 1, describe: 'number of shards' },
};
type Options = { readonly [Name in keyof typeof specs]: number };

const targetMs = 2000;
const steadyMs = 1200;
const keys = 16;

/** Finds the node that holds the watcher's request, from the messages that nodes send to the watcher's inbox. */
class Holder {
  node: string | undefined;
  private atMs = 0;

  hear(payload: Buffer): void {
    let said: { readonly node?: unknown; readonly waiting?: unknown };
    try {
      said = JSON.parse(payload.toString());
    } catch {
      return;
    }
    if (typeof said?.node !== 'string' || !(Number(said.waiting) > 0)) return;
    this.node = said.node;
    this.atMs = performance.now();
  }

  isCurrent(): boolean {
    return performance.now() - this.atMs < steadyMs;
  }
}

class Silences {
  readonly firstMs: Readonly<Record<Kind, number[]>> = { kill: [], stop: [], mute: [], deaf: [] };
  readonly laterMs: Readonly<Record<Kind, number[]>> = { kill: [], stop: [], mute: [], deaf: [] };
  private readonly heard = new Map<string, number>();
  private onHeard: () => void = () => {};
  private writes = 0;

  constructor(
    private readonly measured: MeasuredCluster,
    private readonly links: NodeLinks,
    private readonly client: RingraftClient,
  ) {}

  hear(key: string, value: string): void {
    this.heard.set(key, Number(value));
    this.onHeard();
  }

  /** Writes once, and returns the time from the acknowledgement until the watcher has the change. */
  private async write(): Promise<number> {
    const value = ++this.writes;
    const key = `k/${value % keys}`;
    for (let isWritten = false; !isWritten; ) {
      try {
        await this.client.put(bucket, key, String(value));
        isWritten = true;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
      }
    }
    const ackedMs = performance.now();
    while ((this.heard.get(key) ?? 0) < value) {
      await new Promise<void>((resolve) => {
        this.onHeard = resolve;
      });
    }
    return performance.now() - ackedMs;
  }

  async fault(kind: Kind, node: string, moreWrites: number): Promise<void> {
    const measured = this.measured;
    const links = this.links;
    const pid = measured.pidOf(node);
    if (kind === 'kill') measured.kill(node);
    else if (kind === 'stop') process.kill(pid, 'SIGSTOP');
    else links.set(node, kind, true);
    this.firstMs[kind].push(await this.write());
    for (let left = moreWrites; left > 0; left--) {
      await sleep(100);
      this.laterMs[kind].push(await this.write());
    }
    if (kind === 'kill') {
      await measured.untilEnded(node);
      await measured.start(node, ['--nats', links.urlOf(node)]).servingMs;
    } else if (kind === 'stop') process.kill(pid, 'SIGCONT');
    else links.set(node, kind, false);
    await measured.untilLevel(this.client);
  }
}

async function measure({ options, measured, say }: Stage<Options>): Promise<Measurement> {
  const { nats } = measured.cluster;
  const links = await NodeLinks.open(measured.nodeIds, nats.port);
  for (const node of measured.nodeIds) measured.start(node, ['--nats', links.urlOf(node)]);
  const client = await measured.until('a node answers', () => measured.cluster.client(operationTimeoutMs), 50);
  await measured.untilSettled(client);
  const holder = new Holder();
  const spy = await connectNats({ servers: [nats.url], name: 'listens to signs of life' }, ['client']);
  spy.subscribe('client', '_INBOX.>', ({ payload }) => holder.hear(payload));
  const store = await connect({ servers: nats.url });
  const silences = new Silences(measured, links, client);
  const control = new AbortController();
  const over = (async () => {
    const watch = store.bucket(bucket, { codec: text }).watch({ prefix: 'k/', signal: control.signal });
    for await (const event of watch) if (event.type === 'put') silences.hear(event.key, event.value);
  })();
  for (let fault = 1; fault <= options.faults; fault++) {
    for (const kind of kinds) {
      await sleep(steadyMs + Math.random() * 500);
      const isHeld = async (): Promise<void> => {
        if (!holder.isCurrent()) throw new NotYet('nobody says so');
      };
      await measured.until('a node has the request', isHeld, 50);
      const node = holder.node as string;
      await silences.fault(kind, node, options['more-writes']);
      const [first, later] = [
        silences.firstMs[kind].at(-1) ?? 0,
        silences.laterMs[kind].slice(-options['more-writes']),
      ];
      say(`${fault} of ${options.faults}: ${node}, ${kind}: ${inMs(first)}, then ${later.map(inMs).join(', ')}`);
    }
  }
  control.abort();
  await over;
  await store.close();
  await spy.close();
  await links.close();
  const rows = kinds.map((kind) => {
    const [first, later] = [summaryOf(silences.firstMs[kind]), summaryOf(silences.laterMs[kind])];
    return [titles[kind], first.count, ...[first.p50, first.max, targetMs, later.p50, later.max].map(inMs)];
  });
  const columns = ['THE NODE IS', 'FAULTS', 'MEDIAN', 'MOST', 'TARGET', 'LATER WRITES: MEDIAN', 'MOST'];
  const { firstMs, laterMs } = silences;
  return {
    sections: [{ title: 'From the acknowledgement of the first write until its watcher knows', columns, rows }],
    facts: { firstMs, laterMs },
  };
}

const program: Program<typeof specs> = {
  name: 'silence',
  summary: 'notification latency when the node that serves a watch stops responding',
  specs,
  clusterOf: ({ shards }) => ({ shards }),
  measure,
};
main(program);
