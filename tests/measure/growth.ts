/**
 * Goal: no cost grows faster than its job. Method: every operation runs on a cluster of usual sizes, then on one cluster for each size with
 * that size ten times as large, then on the usual one again. Processor time and the rise of resident memory are compared with the
 * lesser of the two usual runs.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { messageOf } from '../../src/base/index.js';
import { connect } from '../../src/client/sdk/index.js';
import { isAtNewestLevel, type TestClusterOptions } from '../support/cluster.js';
import {
  peakResidentBytes,
  resetPeakResident,
  residentBytes,
  threadCpuSeconds,
} from '../support/real-cluster/process-stats.js';
import type { MeasuredCluster } from './cluster/measured-cluster.js';
import { baselineSizes, type GrowthDimension, GrowthFixture, type GrowthSizes } from './growth/fixture.js';
import { type GrowthOperation, operations } from './growth/operations.js';
import { type ExpectedCost, sampleCost } from './growth/sampling.js';
import { type GrowthCost, growthOf, tolerance } from './growth/verdict.js';
import { MeasureUsageError, type OptionValues, requireCpuTime } from './runner/options.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';

const dimensions = Object.keys(baselineSizes) as GrowthDimension[];
const factor = 10;
const timeoutMs = 120_000;
const idleMs = 2000;
const maxIdleRounds = 10;
/** An operation may leave work behind, such as applying on followers. */
const trailingWorkMs = 50;
const pauseBetweenRunsMs = 500;
/**
 * By default, V8 collects this process's whole heap after every few mebibytes of received buffers. That costs more than a
 * short operation, and depends on the fixture and the tools in the heap. Nodes raise their headroom too (`heap-tuning.ts`).
 */
const heapGrowthPercent = 400;

const optionSpecs = {
  ...baselineSizes,
  grow: {
    defaults: dimensions.map((_, index) => index + 1),
    min: 1,
    description: 'which of the sizes above to grow, numbered from 1',
  },
  nodes: { default: 3, min: 1, description: 'number of nodes' },
  direct: { default: 0, min: 0, description: '1: the direct client; 0: the NATS API client' },
};
type Options = OptionValues<typeof optionSpecs>;

const natsConfig = `no_auth_user: admin
authorization { users: [
  { user: admin, password: admin },
  { user: app, password: app, permissions: { publish: ["kv.>", "$SRV.>"] } },
] }`;

const clusterOptionsOf = ({ nodes, shards }: Options): TestClusterOptions => ({ nodes, shards, natsConfig, timeoutMs });

const peakMebibytes = (pid: number): number => peakResidentBytes(pid) / 2 ** 20;

/** `idleShare`: processor time that passes without any operation, as a share of the elapsed time. */
async function measureCost(
  pids: readonly number[],
  idleShare: number,
  task: () => Promise<unknown>,
): Promise<GrowthCost> {
  const cpuUsedMs = (): number => 1000 * [process.pid, ...pids].reduce((sum, pid) => sum + threadCpuSeconds(pid), 0);
  for (const pid of pids) resetPeakResident(pid);
  const residentBefore = pids.map((pid) => residentBytes(pid) / 2 ** 20);
  const [startedMs, beforeMs] = [performance.now(), cpuUsedMs()];
  await task();
  await sleep(trailingWorkMs);
  return {
    processorMs: Math.max(0, cpuUsedMs() - beforeMs - idleShare * (performance.now() - startedMs)),
    addedMebibytes: Math.max(0, ...pids.map((pid, index) => peakMebibytes(pid) - (residentBefore[index] ?? 0))),
  };
}

const idleOperation: GrowthOperation = {
  name: 'idle',
  scalesWith: ['watchers', 'leases', 'shards'],
  run: () => sleep(idleMs),
};
const restartName = 'restart';
const rows: readonly Pick<GrowthOperation, 'name' | 'scalesWith'>[] = [
  idleOperation,
  ...operations,
  { name: restartName, scalesWith: ['keys', 'buckets', 'leases', 'shards'] },
];

type Costs = ReadonlyMap<string, GrowthCost>;
type ExpectedCostOf = (operation: GrowthOperation) => ExpectedCost | undefined;

/** Compaction and other upkeep follow the loading, so it waits until the cost no longer falls. */
async function measureIdleCost(pids: readonly number[], fixture: GrowthFixture): Promise<GrowthCost> {
  let lowestCost = await measureCost(pids, 0, () => idleOperation.run(fixture));
  for (let round = 0; round < maxIdleRounds; round++) {
    const nextCost = await measureCost(pids, 0, () => idleOperation.run(fixture));
    const isSteady = Math.abs(nextCost.processorMs - lowestCost.processorMs) < 0.25 * lowestCost.processorMs;
    lowestCost = minCost(lowestCost, nextCost) as GrowthCost;
    if (isSteady) break;
  }
  return lowestCost;
}

async function measureRestartCost(measuredCluster: MeasuredCluster): Promise<GrowthCost> {
  await measuredCluster.stopCleanly('n1');
  const { pid } = measuredCluster.start('n1');
  await measuredCluster.waitUntilCaughtUp(
    await measuredCluster.waitUntil('a node answers', () => measuredCluster.cluster.client(), 50),
  );
  return { processorMs: 1000 * threadCpuSeconds(pid), addedMebibytes: peakMebibytes(pid) };
}

async function measureCosts(
  { options, violations }: MeasurementContext<Options>,
  measuredCluster: MeasuredCluster,
  sizes: GrowthSizes,
  expectedCostOf?: ExpectedCostOf,
): Promise<Costs> {
  const client = await measuredCluster.startAll(timeoutMs);
  await measuredCluster.cluster.untilLed(isAtNewestLevel);
  await measuredCluster.waitUntilSettled(client);
  const target = { servers: measuredCluster.cluster.nats.url, cluster: 'test', timeout: timeoutMs };
  const adminStore = await connect(target);
  const store = await connect(options.direct === 1 ? target : { ...target, user: 'app', password: 'app' });
  const fixture = new GrowthFixture(sizes, measuredCluster.cluster, store, adminStore);
  const pids = measuredCluster.nodeIds.map((id) => measuredCluster.pidOf(id));
  const costs = new Map<string, GrowthCost>();
  try {
    await fixture.build();
    const idleCost = await measureIdleCost(pids, fixture);
    costs.set(idleOperation.name, idleCost);
    for (const operation of operations) {
      const { name, run, isOneShot } = operation;
      try {
        const measureRun = (): Promise<GrowthCost> =>
          measureCost(pids, idleCost.processorMs / idleMs, () => run(fixture));
        const sampler = { measureRun, pause: () => sleep(pauseBetweenRunsMs) };
        costs.set(name, await (isOneShot === true ? measureRun() : sampleCost(sampler, expectedCostOf?.(operation))));
      } catch (error) {
        violations.add(`${name} failed: ${messageOf(error)}`);
      }
    }
    await fixture.close();
  } finally {
    await Promise.all([store.close(), adminStore.close()]);
  }
  return costs.set(restartName, await measureRestartCost(measuredCluster));
}

function minCost(a: GrowthCost | undefined, b: GrowthCost | undefined): GrowthCost | undefined {
  if (a === undefined || b === undefined) return undefined;
  return {
    processorMs: Math.min(a.processorMs, b.processorMs),
    addedMebibytes: Math.min(a.addedMebibytes, b.addedMebibytes),
  };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  requireCpuTime();
  setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent}`);
  const { options, violations, log } = context;
  const grownDimensions = options.grow.map((position) => dimensions[position - 1] as GrowthDimension);
  if (options.grow.some((position) => position > dimensions.length))
    throw new MeasureUsageError(`--grow takes numbers up to ${dimensions.length}`);
  const runAt = async (sizes: Options, expectedCostOf?: ExpectedCostOf): Promise<Costs> =>
    measureCosts(context, await context.nextCluster(clusterOptionsOf(sizes)), sizes, expectedCostOf);
  const firstBaseline = await measureCosts(context, context.measuredCluster, options);
  const largeCosts = new Map<GrowthDimension, Costs>();
  for (const dimension of grownDimensions) {
    log(`${dimension}: ${factor * options[dimension]}`);
    const expectedCostOf: ExpectedCostOf = ({ name, scalesWith }) => {
      const usual = firstBaseline.get(name);
      return usual && { usual, jobRatio: scalesWith.includes(dimension) ? factor : 1 };
    };
    largeCosts.set(dimension, await runAt({ ...options, [dimension]: factor * options[dimension] }, expectedCostOf));
  }
  const lastBaseline = await runAt(options);
  const results = rows.map(({ name, scalesWith }) => {
    const usual = minCost(firstBaseline.get(name), lastBaseline.get(name));
    const cells = grownDimensions.map((dimension) => {
      const cost = largeCosts.get(dimension)?.get(name);
      const isJob = scalesWith.includes(dimension);
      const growth = usual && cost && growthOf(usual, cost, isJob ? factor : 1);
      if (growth?.isTooFast === true) {
        const ratios = `${growth.processor.toFixed(1)} times the processor time, ${growth.memory.toFixed(1)} times the memory`;
        violations.add(`${name}, with ${factor} times the ${dimension}: ${ratios}`);
      }
      return { dimension, isJob, cost, growth };
    });
    return { name, usual, cells };
  });
  const section = (title: string, unit: keyof GrowthCost, ratio: 'processor' | 'memory') => ({
    title: `${title}: usual, and the ratio with one size ${factor} times as large (*: so is the job; else at most ${tolerance})`,
    columns: ['OPERATION', 'USUAL', ...grownDimensions.map((dimension) => dimension.toUpperCase())],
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
    stats: { results },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'growth',
  summary: 'every operation at a typical size and at ten times that size: CPU time and memory',
  optionSpecs,
  clusterOptionsOf,
  measure,
};
runProgram(program);
