/**
 * Goal: measure how one client with many large responses affects other clients. Method: small reads through both APIs,
 * alternately without and with a thread that keeps requesting many large values at once. The large responses cause no
 * work on the measuring thread.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { systemClock, systemRandom } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { type Bus, connectNats } from '../../src/protocol/transport/index.js';
import { KeyChooser, LatencyHistogram, LoadRun } from '../../src/tools/load-generator/index.js';
import type { LargeReadApi, LargeReadConfig, LargeReadOutcome } from './load/large-reader.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { formatMs, type PercentileSummary } from './runner/statistics.js';

const optionSpecs = {
  reads: { default: 400, min: 1, description: 'concurrent large reads' },
  bytes: { default: 500_000, min: 1, description: 'size of each large value' },
  keys: { default: 50, min: 1, description: 'keys with large values' },
  seconds: { default: 5, min: 1, description: 'duration of each phase' },
  rounds: { default: 3, min: 1, description: 'pairs of phases without and with large reads, per API' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

const apis: readonly LargeReadApi[] = ['api', 'client'];
const smallKeys = 200;
const smallConcurrency = 2;
const pauseMs = 5;

type SmallReader = { readonly api: LargeReadApi; read(key: string): Promise<unknown> };

type Latencies = Readonly<Record<LargeReadApi, LatencyHistogram>>;

/**
 * Sends small reads through each API, two at a time and each followed by a pause. Returns their latencies, without the
 * pauses.
 */
async function measureSmallReads(readers: readonly SmallReader[], seconds: number): Promise<Latencies> {
  const latencies = { api: new LatencyHistogram(), client: new LatencyHistogram() };
  const chooser = new KeyChooser(smallKeys, 'uniform', systemRandom);
  const readAndPause = async ({ api, read }: SmallReader): Promise<number> => {
    const startedMs = performance.now();
    await read(`small-${chooser.next()}`);
    latencies[api].record((performance.now() - startedMs) * 1000);
    await sleep(pauseMs);
    return 1;
  };
  const loads = readers.map(
    (reader) =>
      new LoadRun({
        clock: systemClock,
        intensity: { type: 'closed', concurrency: smallConcurrency },
        runOperation: () => readAndPause(reader),
        classifyError: () => undefined,
        warmupSeconds: 0,
        seconds,
        responseTimeoutMs: 2 * operationTimeoutMs,
      }),
  );
  await Promise.all(loads.map((load) => load.run()));
  return latencies;
}

function summaryOf(latencies: LatencyHistogram): PercentileSummary {
  const { p50, p99, max } = latencies.latencyMs();
  return { count: latencies.count, p50, p99, max };
}

function apiReader(bus: Bus): SmallReader {
  const inbox = bus.newInbox();
  const pendingReads = new Map<string, () => void>();
  let requestCount = 0;
  bus.subscribe('client', `${inbox}.*`, ({ subject }) => {
    pendingReads.get(subject)?.();
    pendingReads.delete(subject);
  });
  const read = (key: string): Promise<void> =>
    new Promise((resolve) => {
      const replyTo = `${inbox}.${requestCount++}`;
      pendingReads.set(replyTo, resolve);
      bus.publish('client', `kv.get.${bucket}.${key}`, Buffer.alloc(0), { replyTo });
    });
  return { api: 'api', read };
}

class LargeReaderThread {
  private constructor(private readonly worker: Worker) {}

  static async start(reads: LargeReadConfig): Promise<LargeReaderThread> {
    const worker = new Worker(new URL('./load/large-reader.js', import.meta.url), { workerData: reads });
    await once(worker, 'message');
    return new LargeReaderThread(worker);
  }

  begin(): void {
    this.worker.postMessage('begin');
  }

  /** Resolves once the last round is over. */
  async stop(): Promise<LargeReadOutcome> {
    const outcome = once(this.worker, 'message');
    this.worker.postMessage('stop');
    return (await outcome)[0];
  }
}

async function loadKeys(client: RingraftClient, { keys, bytes }: Options): Promise<readonly string[]> {
  for (let index = 0; index < smallKeys; index++) await client.put(bucket, `small-${index}`, `${index}`);
  const names = Array.from({ length: keys }, (_, index) => `large-${index}`);
  for (const name of names) await client.put(bucket, name, Buffer.alloc(bytes, name));
  return names;
}

async function measure({
  options,
  measuredCluster,
  violations,
  log,
}: MeasurementContext<Options>): Promise<MeasurementResult> {
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  const keys = await loadKeys(client, options);
  const { url } = measuredCluster.cluster.nats;
  const bus = await connectNats({ servers: [url], name: 'small-reader' }, ['client']);
  const small: SmallReader[] = [apiReader(bus), { api: 'client', read: (key) => client.get(bucket, key) }];
  const measurePhase = (): Promise<Latencies> => measureSmallReads(small, options.seconds);
  await measurePhase();
  const pairs: { large: LargeReadApi; small: LargeReadApi; without: LatencyHistogram; meanwhile: LatencyHistogram }[] =
    [];
  const outcomes: Record<string, LargeReadOutcome[]> = { api: [], client: [] };
  for (const large of apis) {
    for (const api of apis) {
      pairs.push({ large, small: api, without: new LatencyHistogram(), meanwhile: new LatencyHistogram() });
    }
    for (let round = 0; round < options.rounds; round++) {
      const without = await measurePhase();
      const largeReader = await LargeReaderThread.start({
        url,
        api: large,
        keys,
        concurrency: options.reads,
        bytes: options.bytes,
      });
      largeReader.begin();
      const meanwhile = await measurePhase();
      const outcome = await largeReader.stop();
      outcomes[large]?.push(outcome);
      log(`${large}: ${outcome.answered} answered, ${JSON.stringify(outcome.refused)}`);
      if (outcome.answered === 0) violations.add(`no large read was answered: ${JSON.stringify(outcome.refused)}`);
      for (const pair of pairs.filter((candidate) => candidate.large === large)) {
        pair.without.add(without[pair.small].toCounts());
        pair.meanwhile.add(meanwhile[pair.small].toCounts());
      }
    }
  }
  await bus.close();
  const rows = pairs.map((pair) => {
    const [without, meanwhile] = [summaryOf(pair.without), summaryOf(pair.meanwhile)];
    return { ...pair, without, meanwhile, p99Ratio: meanwhile.p99 / without.p99 };
  });
  const formatSummary = ({ p50, p99, max }: PercentileSummary): string[] => [
    formatMs(p50),
    formatMs(p99),
    formatMs(max),
  ];
  return {
    sections: [
      {
        title: `Small reads, while one asker wants ${options.reads} values of ${options.bytes} bytes at once, again and again`,
        columns: ['LARGE, SMALL', 'P50', 'P99', 'MAX', 'MEANWHILE P50', 'P99', 'MAX', 'P99 RATIO'],
        rows: rows.map(({ large, small: api, without, meanwhile, p99Ratio }) => [
          `${large}, ${api}`,
          ...formatSummary(without),
          ...formatSummary(meanwhile),
          p99Ratio.toFixed(1),
        ]),
      },
    ],
    stats: { small: rows, large: outcomes },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'large',
  summary: 'one client reads large values: the effect on other clients',
  optionSpecs,
  clusterOptionsOf: () => ({ shards: 8 }),
  measure,
};

runProgram(program);
