/**
 * Goal: no cost grows faster than its job. Method: every operation runs on a cluster of usual sizes, then on one cluster for each size with
 * that size ten times as large, then on the usual one again. Processor time and the rise of resident memory are compared with the
 * lesser of the two usual runs.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../src/base/index.js';
import { connect } from '../../src/client/sdk/index.js';
import { allNew, type TestClusterOptions } from '../support/cluster.js';
import { type Operation, operations } from './growth-operations.js';
import { type Cost, growthOf, tolerance } from './growth-verdict.js';
import { type Dimension, type Sizes, usualSizes, World } from './growth-world.js';
import type { MeasuredCluster } from './measured-cluster.js';
import { type OptionValues, UsageError } from './options.js';
import { checkProcessorTime, threadSeconds } from './processor-time.js';
import { type Measurement, main, type Program, type Stage } from './program.js';

const dimensions = Object.keys(usualSizes) as Dimension[];
const factor = 10;
const timeoutMs = 120_000;
const idleMs = 2000;
const maxIdleRounds = 10;
/** An operation may leave work behind, such as applying on followers. */
const afterwardsMs = 50;
/** One garbage collection can multiply the cost of an operation this short, so it is run once more. */
const shortMs = 150;

const specs = {
  ...usualSizes,
  grow: {
    defaults: dimensions.map((_, at) => at + 1),
    least: 1,
    describe: 'which of the sizes above to grow, numbered from 1',
  },
  nodes: { default: 3, least: 1, describe: 'number of nodes' },
  direct: { default: 0, least: 0, describe: '1: the direct client; 0: the NATS API client' },
};
type Options = OptionValues<typeof specs>;

const natsConfig = `no_auth_user: admin
authorization { users: [
  { user: admin, password: admin },
  { user: app, password: app, permissions: { publish: ["kv.>", "$SRV.>"] } },
] }`;

const clusterOf = ({ nodes, shards }: Options): TestClusterOptions => ({ nodes, shards, natsConfig, timeoutMs });

const statusMebibytes = (pid: number, field: string): number =>
  Number(new RegExp(`${field}:\\s*(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;

/** `idleShare`: processor time that passes without any operation, as a share of the elapsed time. */
async function costOf(pids: readonly number[], idleShare: number, work: () => Promise<unknown>): Promise<Cost> {
  const usedMs = (): number => 1000 * [process.pid, ...pids].reduce((sum, pid) => sum + threadSeconds(pid), 0);
  // This resets VmHWM to the present resident size: see proc(5).
  for (const pid of pids) writeFileSync(`/proc/${pid}/clear_refs`, '5');
  const resident = pids.map((pid) => statusMebibytes(pid, 'VmRSS'));
  const [beganMs, beforeMs] = [performance.now(), usedMs()];
  await work();
  await sleep(afterwardsMs);
  return {
    processorMs: Math.max(0, usedMs() - beforeMs - idleShare * (performance.now() - beganMs)),
    addedMebibytes: Math.max(0, ...pids.map((pid, at) => statusMebibytes(pid, 'VmHWM') - (resident[at] ?? 0))),
  };
}

const idle: Operation = { name: 'idle', job: ['watchers', 'leases', 'shards'], run: () => sleep(idleMs) };
const restart = 'restart';
const rows: readonly Pick<Operation, 'name' | 'job'>[] = [
  idle,
  ...operations,
  { name: restart, job: ['keys', 'buckets', 'leases', 'shards'] },
];

type Costs = ReadonlyMap<string, Cost>;

/** Compaction and other upkeep follow the loading, so it waits until the cost no longer falls. */
async function costAtRest(pids: readonly number[], world: World): Promise<Cost> {
  let least = await costOf(pids, 0, () => idle.run(world));
  for (let round = 0; round < maxIdleRounds; round++) {
    const next = await costOf(pids, 0, () => idle.run(world));
    const isSteady = Math.abs(next.processorMs - least.processorMs) < 0.25 * least.processorMs;
    least = leastOf(least, next) as Cost;
    if (isSteady) break;
  }
  return least;
}

async function costOfRestart(measured: MeasuredCluster): Promise<Cost> {
  await measured.stopCleanly('n1');
  const { pid } = measured.start('n1');
  await measured.untilLevel(await measured.until('a node answers', () => measured.cluster.client(), 50));
  return { processorMs: 1000 * threadSeconds(pid), addedMebibytes: statusMebibytes(pid, 'VmHWM') };
}

async function costsAt(
  { options, violations }: Stage<Options>,
  measured: MeasuredCluster,
  sizes: Sizes,
): Promise<Costs> {
  const client = await measured.startAll(timeoutMs);
  await measured.cluster.untilLed(allNew);
  await measured.untilSettled(client);
  const target = { servers: measured.cluster.nats.url, cluster: 'test', timeout: timeoutMs };
  const administrator = await connect(target);
  const store = await connect(options.direct === 1 ? target : { ...target, user: 'app', password: 'app' });
  const world = new World(sizes, measured.cluster, store, administrator);
  const pids = measured.nodeIds.map((id) => measured.pidOf(id));
  const costs = new Map<string, Cost>();
  try {
    await world.build();
    const resting = await costAtRest(pids, world);
    costs.set(idle.name, resting);
    for (const { name, run, isOnce } of operations) {
      try {
        const measureRun = (): Promise<Cost> => costOf(pids, resting.processorMs / idleMs, () => run(world));
        let cost = await measureRun();
        for (let runs = 1; isOnce !== true && runs < (cost.processorMs < shortMs ? 3 : 2); runs++)
          cost = lessTimeOf(cost, await measureRun());
        costs.set(name, cost);
      } catch (error) {
        violations.add(`${name} failed: ${messageOf(error)}`);
      }
    }
    await world.end();
  } finally {
    await Promise.all([store.close(), administrator.close()]);
  }
  return costs.set(restart, await costOfRestart(measured));
}

/** Of two runs of one operation. The second may reuse the memory that the first one added. */
const lessTimeOf = (one: Cost, other: Cost): Cost => ({
  processorMs: Math.min(one.processorMs, other.processorMs),
  addedMebibytes: Math.max(one.addedMebibytes, other.addedMebibytes),
});

function leastOf(one: Cost | undefined, other: Cost | undefined): Cost | undefined {
  if (one === undefined || other === undefined) return undefined;
  return {
    processorMs: Math.min(one.processorMs, other.processorMs),
    addedMebibytes: Math.min(one.addedMebibytes, other.addedMebibytes),
  };
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  checkProcessorTime();
  const { options, violations, say } = stage;
  const grown = options.grow.map((place) => dimensions[place - 1] as Dimension);
  if (options.grow.some((place) => place > dimensions.length))
    throw new UsageError(`--grow takes numbers up to ${dimensions.length}`);
  const runAt = async (sizes: Options): Promise<Costs> => costsAt(stage, await stage.next(clusterOf(sizes)), sizes);
  const first = await costsAt(stage, stage.measured, options);
  const large = new Map<Dimension, Costs>();
  for (const dimension of grown) {
    say(`${dimension}: ${factor * options[dimension]}`);
    large.set(dimension, await runAt({ ...options, [dimension]: factor * options[dimension] }));
  }
  const last = await runAt(options);
  const results = rows.map(({ name, job }) => {
    const usual = leastOf(first.get(name), last.get(name));
    const cells = grown.map((dimension) => {
      const cost = large.get(dimension)?.get(name);
      const isJob = job.includes(dimension);
      const growth = usual && cost && growthOf(usual, cost, isJob ? factor : 1);
      if (growth?.isTooFast === true) {
        const ratios = `${growth.processor.toFixed(1)} times the processor time, ${growth.memory.toFixed(1)} times the memory`;
        violations.add(`${name}, with ${factor} times the ${dimension}: ${ratios}`);
      }
      return { dimension, isJob, cost, growth };
    });
    return { name, usual, cells };
  });
  const section = (title: string, unit: keyof Cost, ratio: 'processor' | 'memory') => ({
    title: `${title}: usual, and the ratio with one size ${factor} times as large (*: so is the job; else at most ${tolerance})`,
    columns: ['OPERATION', 'USUAL', ...grown.map((dimension) => dimension.toUpperCase())],
    rows: results.map(({ name, usual, cells }) => [
      name,
      usual?.[unit].toFixed(0) ?? 'failed',
      ...cells.map(({ isJob, growth }) => (growth ? `${isJob ? '*' : ''}${growth[ratio].toFixed(1)}` : 'failed')),
    ]),
  });
  return {
    sections: [
      section('Processor time in ms', 'processorMs', 'processor'),
      section('Added resident MiB', 'addedMebibytes', 'memory'),
    ],
    facts: { results },
  };
}

const program: Program<typeof specs> = {
  name: 'growth',
  summary: 'every operation at a typical size and at ten times that size: CPU time and memory',
  specs,
  clusterOf,
  measure,
};
main(program);
