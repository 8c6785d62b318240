/**
 * Goal: what a write with a new unique value costs beside a plain one. Method: one cluster with a bucket without indexes, one with a plain
 * index and one with a unique index. All get the same puts of new keys, in turns, and the processor time of every process is summed over the turns.
 */
import { messageOf } from '../../src/base/index.js';
import { connectRequests } from '../../src/client/api/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import { isAtNewestLevel } from '../support/cluster.js';
import { cpuSeconds } from '../support/real-cluster/process-stats.js';
import type { OptionValues } from './runner/options.js';
import { requireCpuTime } from './runner/options.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { roundTo } from './runner/statistics.js';

const optionSpecs = {
  shards: { default: 16, min: 1, description: 'number of shards' },
  'at-once': { defaults: [1, 200], min: 1, description: 'writes in flight' },
  turns: { default: 3, min: 1, description: 'measurements of each kind of write' },
  'turn-ms': { default: 700, min: 1, description: 'how long one measurement starts new writes' },
  'warm-up': { default: 8000, min: 0, description: 'writes to each bucket before measuring, half through each API' },
  'request-ids': { default: 0, min: 0, description: '1: every write has a request id' },
};
type Options = OptionValues<typeof optionSpecs>;

const warmupConcurrency = 200;
const buckets = ['plain', 'indexed', 'unique'] as const;
type Put = (bucket: string, key: string, value: string, options: { readonly requestId?: string }) => Promise<unknown>;

const statNames = ['nodes', 'client', 'nats', 'entries', 'syncs', 'reads', 'lookUps', 'writes', 'failed'] as const;
/** Processor time is in microseconds. */
type WriteStats = Record<(typeof statNames)[number], number>;

const buildStats = (statOf: (name: keyof WriteStats) => number): WriteStats =>
  Object.fromEntries(statNames.map((name) => [name, statOf(name)])) as WriteStats;

const sum = (numbers: readonly number[]): number => numbers.reduce((total, value) => total + value, 0);

class UniqueWriteLoad {
  private writes = 0;
  private failed = 0;

  constructor(
    private readonly context: MeasurementContext<Options>,
    private readonly client: RingraftClient,
  ) {}

  /** The figures of one turn. */
  async measureTurn(put: Put, bucket: string, concurrency: number): Promise<WriteStats> {
    const before = { ...(await this.counts()), ...this.cpuTimes() };
    const endMs = performance.now() + this.context.options['turn-ms'];
    const runWorker = async (): Promise<void> => {
      while (performance.now() < endMs) await this.write(put, bucket);
    };
    await Promise.all(Array.from({ length: concurrency }, runWorker));
    const after = { ...this.cpuTimes(), ...(await this.counts()) };
    return buildStats((name) => after[name] - before[name]);
  }

  /** Until the code is compiled. */
  async warmUp(put: Put, bucket: string, count: number): Promise<void> {
    const end = this.writes + count;
    const runWorker = async (): Promise<void> => {
      while (this.writes < end) await this.write(put, bucket);
    };
    await Promise.all(Array.from({ length: warmupConcurrency }, runWorker));
  }

  private async write(put: Put, bucket: string): Promise<void> {
    const key = `user${++this.writes}`;
    const options = this.context.options['request-ids'] === 1 ? { requestId: key } : {};
    try {
      await put(bucket, key, JSON.stringify({ email: `${key}@example.org`, name: 'x'.repeat(60) }), options);
    } catch (error) {
      if (this.failed++ === 0) this.context.violations.add(`a write to ${bucket} failed: ${messageOf(error)}`);
    }
  }

  private cpuTimes(): Pick<WriteStats, 'nodes' | 'client' | 'nats'> {
    const { measuredCluster } = this.context;
    const { user, system } = process.cpuUsage();
    return {
      nodes: 1e6 * sum(measuredCluster.nodeIds.map((id) => cpuSeconds(measuredCluster.pidOf(id)))),
      client: user + system,
      nats: 1e6 * cpuSeconds(measuredCluster.cluster.nats.pid),
    };
  }

  private async counts(): Promise<Omit<WriteStats, 'nodes' | 'client' | 'nats'>> {
    const { statuses } = await this.context.measuredCluster.survey(this.client);
    const leaders = statuses.flatMap(({ shards }) => shards.filter(({ role }) => role === 'leader'));
    return {
      entries: sum(leaders.map(({ lastIndex }) => lastIndex)),
      syncs: sum(statuses.map(({ wal }) => wal.syncs)),
      reads: sum(statuses.map(({ counters }) => counters.gets ?? 0)),
      lookUps: sum(statuses.map(({ counters }) => counters.scans ?? 0)),
      writes: this.writes,
      failed: this.failed,
    };
  }
}

type Row = WriteStats & {
  readonly door: string;
  readonly atOnce: number;
  readonly bucket: string;
  readonly times: number;
};

const cpuPerWrite = ({ nodes, client, nats, writes }: WriteStats): number => (nodes + client + nats) / writes;

async function compare(load: UniqueWriteLoad, turns: number, door: string, put: Put, atOnce: number): Promise<Row[]> {
  const turnsByBucket = buckets.map((): WriteStats[] => []);
  for (let turn = 0; turn < turns; turn++) {
    for (const [index, bucket] of buckets.entries())
      turnsByBucket[index]?.push(await load.measureTurn(put, bucket, atOnce));
  }
  const totals = turnsByBucket.map((bucketTurns) => buildStats((name) => sum(bucketTurns.map((stats) => stats[name]))));
  const plainTime = cpuPerWrite(totals[0] as WriteStats);
  return totals.map((total, index) => ({
    ...total,
    door,
    atOnce,
    bucket: buckets[index] as string,
    times: cpuPerWrite(total) / plainTime,
  }));
}

const formatRow = (row: Row): (string | number)[] => [
  `${row.door}, ${row.atOnce} at once, ${row.bucket}`,
  row.writes,
  row.failed,
  ...[row.nodes, row.client, row.nats].map((microseconds) => Math.round(microseconds / row.writes)),
  row.times.toFixed(1),
  ...[row.entries, row.syncs, row.reads, row.lookUps].map((count) => roundTo(count / row.writes, 2)),
];

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  requireCpuTime();
  const { measuredCluster, options, log } = context;
  const { cluster } = measuredCluster;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await cluster.untilLed(isAtNewestLevel);
  await measuredCluster.waitForPreferredLeaders(client);
  for (const bucket of buckets) await cluster.output('bucket', 'create', bucket);
  await cluster.output('bucket', 'index', 'indexed', 'email', '$.email');
  await cluster.output('bucket', 'index', 'unique', 'email', '$.email', '--unique');
  // Both APIs have their default timeouts, so that a write fails as it would in a program.
  const direct = await cluster.client(5000);
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'unique' }, ['client']);
  const application = connectRequests(bus, { prefix: 'kv', ownsBus: true });
  const apis: Readonly<Record<string, Put>> = {
    direct: (...args) => direct.put(...args),
    'NATS API': (...args) => application.put(...args),
  };
  const load = new UniqueWriteLoad(context, client);
  const rows: Row[] = [];
  try {
    log('warming up');
    for (const bucket of buckets)
      for (const put of Object.values(apis)) await load.warmUp(put, bucket, options['warm-up'] / 2);
    for (const concurrency of options['at-once']) {
      for (const [door, put] of Object.entries(apis)) {
        log(`${door}, ${concurrency} at once`);
        rows.push(...(await compare(load, options.turns, door, put, concurrency)));
      }
    }
  } finally {
    await application.close();
  }
  const timeColumns = ['NODES µs', 'CLIENT µs', 'NATS µs', 'TIMES'];
  const columns = ['', 'WRITES', 'FAILED', ...timeColumns, 'ENTRIES', 'SYNCS', 'READS', 'LOOK-UPS'];
  return {
    sections: [{ title: 'processor time and counts a write', columns, rows: rows.map(formatRow) }],
    stats: { rows },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'unique',
  summary: 'writes with a new unique value compared with plain writes: CPU time and counts per write',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => ({ shards, environment: allocatorEnv, timeoutMs: operationTimeoutMs }),
  measure,
};
runProgram(program);
