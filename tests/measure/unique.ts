/**
 * Goal: what a write with a new unique value costs beside a plain one. Method: one cluster with a bucket without indexes, one with a plain
 * index and one with a unique index. All get the same puts of new keys, in turns, and the processor time of every process is summed over the turns.
 */
import { messageOf } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connect } from '../../src/client/sdk/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { allNew } from '../support/cluster.js';
import { rounded } from './figures.js';
import type { OptionValues } from './options.js';
import { checkProcessorTime, processorSeconds } from './processor-time.js';
import { type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const specs = {
  shards: { default: 16, least: 1, describe: 'number of shards' },
  'at-once': { defaults: [1, 200], least: 1, describe: 'writes in flight' },
  turns: { default: 3, least: 1, describe: 'measurements of each kind of write' },
  'turn-ms': { default: 700, least: 1, describe: 'how long one measurement starts new writes' },
  'warm-up': { default: 8000, least: 0, describe: 'writes to each bucket before measuring, half through each API' },
  'request-ids': { default: 0, least: 0, describe: '1: every write has a request id' },
};
type Options = OptionValues<typeof specs>;

const warmUpAtOnce = 200;
const buckets = ['plain', 'indexed', 'unique'] as const;
type Put = (bucket: string, key: string, value: string, options: { readonly requestId?: string }) => Promise<unknown>;

const figureNames = ['nodes', 'client', 'nats', 'entries', 'syncs', 'reads', 'lookUps', 'writes', 'failed'] as const;
/** Processor time is in microseconds. */
type Figures = Record<(typeof figureNames)[number], number>;

const figuresFrom = (of: (name: keyof Figures) => number): Figures =>
  Object.fromEntries(figureNames.map((name) => [name, of(name)])) as Figures;

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);

class Load {
  private writes = 0;
  private failed = 0;

  constructor(
    private readonly stage: Stage<Options>,
    private readonly client: RingraftClient,
  ) {}

  /** The figures of one turn. */
  async turn(put: Put, bucket: string, atOnce: number): Promise<Figures> {
    const before = { ...(await this.counts()), ...this.processorTimes() };
    const endMs = performance.now() + this.stage.options['turn-ms'];
    const work = async (): Promise<void> => {
      while (performance.now() < endMs) await this.write(put, bucket);
    };
    await Promise.all(Array.from({ length: atOnce }, work));
    const after = { ...this.processorTimes(), ...(await this.counts()) };
    return figuresFrom((name) => after[name] - before[name]);
  }

  /** Until the code is compiled. */
  async warmUp(put: Put, bucket: string, count: number): Promise<void> {
    const end = this.writes + count;
    const work = async (): Promise<void> => {
      while (this.writes < end) await this.write(put, bucket);
    };
    await Promise.all(Array.from({ length: warmUpAtOnce }, work));
  }

  private async write(put: Put, bucket: string): Promise<void> {
    const key = `user${++this.writes}`;
    const options = this.stage.options['request-ids'] === 1 ? { requestId: key } : {};
    try {
      await put(bucket, key, JSON.stringify({ email: `${key}@example.org`, name: 'x'.repeat(60) }), options);
    } catch (error) {
      if (this.failed++ === 0) this.stage.violations.add(`a write to ${bucket} failed: ${messageOf(error)}`);
    }
  }

  private processorTimes(): Pick<Figures, 'nodes' | 'client' | 'nats'> {
    const { measured } = this.stage;
    const { user, system } = process.cpuUsage();
    return {
      nodes: 1e6 * sum(measured.nodeIds.map((id) => processorSeconds(measured.pidOf(id)))),
      client: user + system,
      nats: 1e6 * processorSeconds(measured.cluster.nats.pid),
    };
  }

  private async counts(): Promise<Omit<Figures, 'nodes' | 'client' | 'nats'>> {
    const { statuses } = await this.stage.measured.survey(this.client);
    const led = statuses.flatMap(({ shards }) => shards.filter(({ role }) => role === 'leader'));
    return {
      entries: sum(led.map(({ lastIndex }) => lastIndex)),
      syncs: sum(statuses.map(({ wal }) => wal.syncs)),
      reads: sum(statuses.map(({ counters }) => counters.gets ?? 0)),
      lookUps: sum(statuses.map(({ counters }) => counters.scans ?? 0)),
      writes: this.writes,
      failed: this.failed,
    };
  }
}

type Row = Figures & {
  readonly door: string;
  readonly atOnce: number;
  readonly bucket: string;
  readonly times: number;
};

const timeOf = ({ nodes, client, nats, writes }: Figures): number => (nodes + client + nats) / writes;

async function compare(load: Load, turns: number, door: string, put: Put, atOnce: number): Promise<Row[]> {
  const seen = buckets.map((): Figures[] => []);
  for (let turn = 0; turn < turns; turn++) {
    for (const [at, bucket] of buckets.entries()) seen[at]?.push(await load.turn(put, bucket, atOnce));
  }
  const totals = seen.map((all) => figuresFrom((name) => sum(all.map((figures) => figures[name]))));
  const plainTime = timeOf(totals[0] as Figures);
  return totals.map((total, at) => ({
    ...total,
    door,
    atOnce,
    bucket: buckets[at] as string,
    times: timeOf(total) / plainTime,
  }));
}

const shown = (row: Row): (string | number)[] => [
  `${row.door}, ${row.atOnce} at once, ${row.bucket}`,
  row.writes,
  row.failed,
  ...[row.nodes, row.client, row.nats].map((microseconds) => Math.round(microseconds / row.writes)),
  row.times.toFixed(1),
  ...[row.entries, row.syncs, row.reads, row.lookUps].map((count) => rounded(count / row.writes, 2)),
];

async function measure(stage: Stage<Options>): Promise<Measurement> {
  checkProcessorTime();
  const { measured, options, say } = stage;
  const { cluster } = measured;
  const client = await measured.startAll(operationTimeoutMs);
  await cluster.untilLed(allNew);
  await measured.untilAtHome(client);
  for (const bucket of buckets) await cluster.output('bucket', 'create', bucket);
  await cluster.output('bucket', 'index', 'indexed', 'email', '$.email');
  await cluster.output('bucket', 'index', 'unique', 'email', '$.email', '--unique');
  // Both APIs have their default timeouts, so that a write fails as it would in a program.
  const direct = await cluster.client(5000);
  const store = await connect({ servers: [cluster.nats.url] });
  const doors: Readonly<Record<string, Put>> = {
    direct: (...asked) => direct.put(...asked),
    'NATS API': (bucket, ...asked) => store.bucket(bucket).put(...asked),
  };
  const load = new Load(stage, client);
  const rows: Row[] = [];
  try {
    say('warming up');
    for (const bucket of buckets)
      for (const put of Object.values(doors)) await load.warmUp(put, bucket, options['warm-up'] / 2);
    for (const atOnce of options['at-once']) {
      for (const [door, put] of Object.entries(doors)) {
        say(`${door}, ${atOnce} at once`);
        rows.push(...(await compare(load, options.turns, door, put, atOnce)));
      }
    }
  } finally {
    await store.close();
  }
  const times = ['NODES µs', 'CLIENT µs', 'NATS µs', 'TIMES'];
  const columns = ['', 'WRITES', 'FAILED', ...times, 'ENTRIES', 'SYNCS', 'READS', 'LOOK-UPS'];
  return {
    sections: [{ title: 'processor time and counts a write', columns, rows: rows.map(shown) }],
    facts: { rows },
  };
}

const program: Program<typeof specs> = {
  name: 'unique',
  summary: 'writes with a new unique value compared with plain writes: CPU time and counts per write',
  specs,
  clusterOf: ({ shards }) => ({ shards, environment: allocatorSettings, timeoutMs: operationTimeoutMs }),
  measure,
};
main(program);
