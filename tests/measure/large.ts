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
import { inMs, type Summary } from './figures.js';
import type { Door, LargeOutcome, LargeReads } from './large-reader.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const specs = {
  reads: { default: 400, least: 1, describe: 'concurrent large reads' },
  bytes: { default: 500_000, least: 1, describe: 'size of each large value' },
  keys: { default: 50, least: 1, describe: 'keys with large values' },
  seconds: { default: 5, least: 1, describe: 'duration of each phase' },
  rounds: { default: 3, least: 1, describe: 'pairs of phases without and with large reads, per API' },
};
type Options = { readonly [Name in keyof typeof specs]: number };

const doors: readonly Door[] = ['api', 'client'];
const smallKeys = 200;
const smallUnderWay = 2;
const pauseMs = 5;

type Small = { readonly door: Door; read(key: string): Promise<unknown> };

type Latencies = Readonly<Record<Door, LatencyHistogram>>;

/**
 * Sends small reads through each API, two at a time and each followed by a pause. Returns their latencies, without the
 * pauses.
 */
async function smallReads(readers: readonly Small[], seconds: number): Promise<Latencies> {
  const latencies = { api: new LatencyHistogram(), client: new LatencyHistogram() };
  const chooser = new KeyChooser(smallKeys, 'uniform', systemRandom);
  const readAndRest = async ({ door, read }: Small): Promise<number> => {
    const beganMs = performance.now();
    await read(`small-${chooser.next()}`);
    latencies[door].record((performance.now() - beganMs) * 1000);
    await sleep(pauseMs);
    return 1;
  };
  const loads = readers.map(
    (reader) =>
      new LoadRun({
        clock: systemClock,
        pressure: { type: 'closed', concurrency: smallUnderWay },
        operate: () => readAndRest(reader),
        failureOf: () => undefined,
        warmupSeconds: 0,
        seconds,
        answerLimitMs: 2 * operationTimeoutMs,
      }),
  );
  await Promise.all(loads.map((load) => load.run()));
  return latencies;
}

function summaryOf(latencies: LatencyHistogram): Summary {
  const { p50, p99, max } = latencies.latencyMs();
  return { count: latencies.count, p50, p99, max };
}

function apiReader(bus: Bus): Small {
  const inbox = bus.newInbox();
  const waiting = new Map<string, () => void>();
  let number = 0;
  bus.subscribe('client', `${inbox}.*`, ({ subject }) => {
    waiting.get(subject)?.();
    waiting.delete(subject);
  });
  const read = (key: string): Promise<void> =>
    new Promise((resolve) => {
      const replyTo = `${inbox}.${number++}`;
      waiting.set(replyTo, resolve);
      bus.publish('client', `kv.get.${bucket}.${key}`, Buffer.alloc(0), { replyTo });
    });
  return { door: 'api', read };
}

class LargeAsker {
  private constructor(private readonly worker: Worker) {}

  static async start(reads: LargeReads): Promise<LargeAsker> {
    const worker = new Worker(new URL('./large-reader.js', import.meta.url), { workerData: reads });
    await once(worker, 'message');
    return new LargeAsker(worker);
  }

  begin(): void {
    this.worker.postMessage('begin');
  }

  /** Resolves once the last round is over. */
  async stop(): Promise<LargeOutcome> {
    const outcome = once(this.worker, 'message');
    this.worker.postMessage('stop');
    return (await outcome)[0];
  }
}

async function load(client: RingraftClient, { keys, bytes }: Options): Promise<readonly string[]> {
  for (let at = 0; at < smallKeys; at++) await client.put(bucket, `small-${at}`, `${at}`);
  const names = Array.from({ length: keys }, (_, at) => `large-${at}`);
  for (const name of names) await client.put(bucket, name, Buffer.alloc(bytes, name));
  return names;
}

async function measure({ options, measured, violations, say }: Stage<Options>): Promise<Measurement> {
  const client = await measured.startAll(operationTimeoutMs);
  await measured.untilSettled(client);
  const keys = await load(client, options);
  const { url } = measured.cluster.nats;
  const bus = await connectNats({ servers: [url], name: 'small-reader' }, ['client']);
  const small: Small[] = [apiReader(bus), { door: 'client', read: (key) => client.get(bucket, key) }];
  const forSeconds = (): Promise<Latencies> => smallReads(small, options.seconds);
  await forSeconds();
  const found: { large: Door; small: Door; without: LatencyHistogram; meanwhile: LatencyHistogram }[] = [];
  const outcomes: Record<string, LargeOutcome[]> = { api: [], client: [] };
  for (const large of doors) {
    for (const door of doors) {
      found.push({ large, small: door, without: new LatencyHistogram(), meanwhile: new LatencyHistogram() });
    }
    for (let round = 0; round < options.rounds; round++) {
      const without = await forSeconds();
      const asker = await LargeAsker.start({ url, door: large, keys, atOnce: options.reads, bytes: options.bytes });
      asker.begin();
      const meanwhile = await forSeconds();
      const outcome = await asker.stop();
      outcomes[large]?.push(outcome);
      say(`${large}: ${outcome.answered} answered, ${JSON.stringify(outcome.refused)}`);
      if (outcome.answered === 0) violations.add(`no large read was answered: ${JSON.stringify(outcome.refused)}`);
      for (const each of found.filter((one) => one.large === large)) {
        each.without.add(without[each.small].toCounts());
        each.meanwhile.add(meanwhile[each.small].toCounts());
      }
    }
  }
  await bus.close();
  const rows = found.map((each) => {
    const [without, meanwhile] = [summaryOf(each.without), summaryOf(each.meanwhile)];
    return { ...each, without, meanwhile, p99Ratio: meanwhile.p99 / without.p99 };
  });
  const shown = ({ p50, p99, max }: Summary): string[] => [inMs(p50), inMs(p99), inMs(max)];
  return {
    sections: [
      {
        title: `Small reads, while one asker wants ${options.reads} values of ${options.bytes} bytes at once, again and again`,
        columns: ['LARGE, SMALL', 'P50', 'P99', 'MAX', 'MEANWHILE P50', 'P99', 'MAX', 'P99 RATIO'],
        rows: rows.map(({ large, small: door, without, meanwhile, p99Ratio }) => [
          `${large}, ${door}`,
          ...shown(without),
          ...shown(meanwhile),
          p99Ratio.toFixed(1),
        ]),
      },
    ],
    facts: { small: rows, large: outcomes },
  };
}

const program: Program<typeof specs> = {
  name: 'large',
  summary: 'one client reads large values: the effect on other clients',
  specs,
  clusterOf: () => ({ shards: 8 }),
  measure,
};

main(program);
