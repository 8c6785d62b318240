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
import { type LinkDirection, PartitionableLink } from '../../src/tools/test-supervisor/partitionable-link.js';
import { type MeasuredCluster, NotYet } from './cluster/measured-cluster.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { formatMs, summaryOf } from './runner/statistics.js';

const kinds = ['kill', 'stop', 'mute', 'deaf'] as const;
type Kind = (typeof kinds)[number];

const cutDirections: Readonly<Record<'mute' | 'deaf', LinkDirection>> = { mute: 'fromNode', deaf: 'toNode' };

const natsFlagsOf = ({ port }: PartitionableLink): string[] => ['--nats', `nats://127.0.0.1:${port}`];

const titles: Readonly<Record<Kind, string>> = {
  kill: 'killed',
  stop: 'stopped, as a machine without power',
  mute: 'nothing that it says arrives',
  deaf: 'nothing arrives that is said to it',
};

const optionSpecs = {
  faults: { default: 20, min: 1, description: 'faults of each kind' },
  'more-writes': { default: 5, min: 0, description: 'additional writes during each fault, one at a time' },
  shards: { default: 4, min: 1, description: 'number of shards' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

const targetMs = 2000;
const steadyMs = 1200;
const keyCount = 16;

/** Finds the node that holds the watcher's request, from the messages that nodes send to the watcher's inbox. */
class PollHolderTracker {
  node: string | undefined;
  private atMs = 0;

  onInboxMessage(payload: Buffer): void {
    let message: { readonly node?: unknown; readonly waiting?: unknown };
    try {
      message = JSON.parse(payload.toString());
    } catch {
      return;
    }
    if (typeof message?.node !== 'string' || !(Number(message.waiting) > 0)) return;
    this.node = message.node;
    this.atMs = performance.now();
  }

  isCurrent(): boolean {
    return performance.now() - this.atMs < steadyMs;
  }
}

class SilenceRun {
  readonly firstMs: Readonly<Record<Kind, number[]>> = { kill: [], stop: [], mute: [], deaf: [] };
  readonly laterMs: Readonly<Record<Kind, number[]>> = { kill: [], stop: [], mute: [], deaf: [] };
  private readonly receivedValues = new Map<string, number>();
  private onReceived: () => void = () => {};
  private writeCount = 0;

  constructor(
    private readonly measuredCluster: MeasuredCluster,
    private readonly links: ReadonlyMap<string, PartitionableLink>,
    private readonly client: RingraftClient,
  ) {}

  onChange(key: string, value: string): void {
    this.receivedValues.set(key, Number(value));
    this.onReceived();
  }

  /** Writes once, and returns the time from the acknowledgement until the watcher has the change. */
  private async write(): Promise<number> {
    const value = ++this.writeCount;
    const key = `k/${value % keyCount}`;
    for (let isWritten = false; !isWritten; ) {
      try {
        await this.client.put(bucket, key, String(value));
        isWritten = true;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
      }
    }
    const ackedMs = performance.now();
    while ((this.receivedValues.get(key) ?? 0) < value) {
      await new Promise<void>((resolve) => {
        this.onReceived = resolve;
      });
    }
    return performance.now() - ackedMs;
  }

  async runFault(kind: Kind, node: string, moreWrites: number): Promise<void> {
    const measuredCluster = this.measuredCluster;
    const link = this.links.get(node) as PartitionableLink;
    const pid = measuredCluster.pidOf(node);
    if (kind === 'kill') measuredCluster.kill(node);
    else if (kind === 'stop') process.kill(pid, 'SIGSTOP');
    else link.setCut(cutDirections[kind], true);
    this.firstMs[kind].push(await this.write());
    for (let remainingWrites = moreWrites; remainingWrites > 0; remainingWrites--) {
      await sleep(100);
      this.laterMs[kind].push(await this.write());
    }
    if (kind === 'kill') {
      await measuredCluster.waitForExit(node);
      await measuredCluster.start(node, natsFlagsOf(link)).servingMs;
    } else if (kind === 'stop') process.kill(pid, 'SIGCONT');
    else link.setCut(cutDirections[kind], false);
    await measuredCluster.waitUntilCaughtUp(this.client);
  }
}

async function measure({ options, measuredCluster, log }: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { nats } = measuredCluster.cluster;
  const links = new Map<string, PartitionableLink>();
  for (const node of measuredCluster.nodeIds) {
    // These nodes open no leaf connection.
    const link = await PartitionableLink.open({ port: nats.port, leafPort: nats.port });
    links.set(node, link);
    measuredCluster.start(node, natsFlagsOf(link));
  }
  const client = await measuredCluster.waitUntil(
    'a node answers',
    () => measuredCluster.cluster.client(operationTimeoutMs),
    50,
  );
  await measuredCluster.waitUntilSettled(client);
  const holderTracker = new PollHolderTracker();
  const inboxSpy = await connectNats({ servers: [nats.url], name: 'listens to signs of life' }, ['client']);
  inboxSpy.subscribe('client', '_INBOX.>', ({ payload }) => holderTracker.onInboxMessage(payload));
  const store = await connect({ servers: nats.url });
  const silenceRun = new SilenceRun(measuredCluster, links, client);
  const abortController = new AbortController();
  const watchTask = (async () => {
    const watch = store.bucket(bucket, { codec: text }).watch({ prefix: 'k/', signal: abortController.signal });
    for await (const event of watch) if (event.type === 'put') silenceRun.onChange(event.key, event.value);
  })();
  for (let faultNumber = 1; faultNumber <= options.faults; faultNumber++) {
    for (const kind of kinds) {
      await sleep(steadyMs + Math.random() * 500);
      const pollHolder = async (): Promise<void> => {
        if (!holderTracker.isCurrent()) throw new NotYet('nobody says so');
      };
      await measuredCluster.waitUntil('a node has the request', pollHolder, 50);
      const node = holderTracker.node as string;
      await silenceRun.runFault(kind, node, options['more-writes']);
      const [first, later] = [
        silenceRun.firstMs[kind].at(-1) ?? 0,
        silenceRun.laterMs[kind].slice(-options['more-writes']),
      ];
      log(
        `${faultNumber} of ${options.faults}: ${node}, ${kind}: ${formatMs(first)}, then ${later.map(formatMs).join(', ')}`,
      );
    }
  }
  abortController.abort();
  await watchTask;
  await store.close();
  await inboxSpy.close();
  for (const link of links.values()) await link.close();
  const rows = kinds.map((kind) => {
    const [first, later] = [summaryOf(silenceRun.firstMs[kind]), summaryOf(silenceRun.laterMs[kind])];
    return [titles[kind], first.count, ...[first.p50, first.max, targetMs, later.p50, later.max].map(formatMs)];
  });
  const columns = ['THE NODE IS', 'FAULTS', 'MEDIAN', 'MOST', 'TARGET', 'LATER WRITES: MEDIAN', 'MOST'];
  const { firstMs, laterMs } = silenceRun;
  return {
    sections: [{ title: 'From the acknowledgement of the first write until its watcher knows', columns, rows }],
    stats: { firstMs, laterMs },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'silence',
  summary: 'notification latency when the node that serves a watch stops responding',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => ({ shards }),
  measure,
};
runProgram(program);
