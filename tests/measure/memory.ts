/**
 * Goal: a node stays within `--memory`, whatever it is sent. Method: for each limit a new cluster of three nodes gets
 * more concurrent large puts and gets than fit, and the peak resident memory of each node is read from the kernel.
 * Afterwards keys are read and written once more.
 */
import { isRingraftError } from '../../src/base/index.js';
import { formatCount } from '../../src/base/text/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { forEachChunk } from '../../src/tools/load-generator/index.js';
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import type { TestClusterOptions } from '../support/cluster.js';
import { peakResidentBytes } from '../support/real-cluster/process-stats.js';
import type { MeasuredCluster } from './cluster/measured-cluster.js';
import { sumCounter } from './cluster/placement.js';
import { VersionedDataSet } from './load/data-set.js';
import type { OptionValues } from './runner/options.js';
import { requireCpuTime } from './runner/options.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';

const mebibyte = 1024 * 1024;

const optionSpecs = {
  bounds: { defaults: [0, 192, 256, 512], min: 0, description: 'memory limits to measure, in MiB; 0: no limit' },
  keys: { default: 1000, min: 1, description: 'keys that are overwritten repeatedly' },
  'value-bytes': { default: 500_000, min: 24, description: 'size of each value' },
  concurrency: { default: 128, min: 1, description: 'operations in flight; every fourth is a get' },
  seconds: { default: 20, min: 1, description: 'duration of the load for each limit' },
  allocator: { default: 1, min: 0, description: '0: without the malloc settings of the systemd unit' },
};
type Options = OptionValues<typeof optionSpecs>;

const clusterOptionsOf = ({ allocator }: Options): TestClusterOptions => ({
  shards: 16,
  environment: allocator === 0 ? {} : allocatorEnv,
});

async function runLoad(
  { options, violations }: MeasurementContext<Options>,
  client: RingraftClient,
  data: VersionedDataSet,
) {
  const endMs = performance.now() + 1000 * options.seconds;
  const tally = { puts: 0, failed: 0 };
  let nextTurn = 0;
  const runWorker = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const turn = nextTurn++;
      const keyNumber = Math.floor(Math.random() * data.keys);
      try {
        if (turn % 4 === 0 || data.isUnsettled(keyNumber))
          await data.getOne(client, violations, keyNumber, operationTimeoutMs);
        else await data.putOne(client, keyNumber, operationTimeoutMs).then(() => tally.puts++);
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        tally.failed++;
      }
    }
  };
  await Promise.all(Array.from({ length: options.concurrency }, runWorker));
  return tally;
}

async function measureLimit(
  context: MeasurementContext<Options>,
  measuredCluster: MeasuredCluster,
  boundMebibytes: number,
) {
  const { options, violations, log } = context;
  for (const id of measuredCluster.nodeIds)
    measuredCluster.start(id, boundMebibytes === 0 ? [] : ['--memory', `${boundMebibytes}MiB`]);
  const client = await measuredCluster.waitUntil(
    'a node answers',
    () => measuredCluster.cluster.client(operationTimeoutMs),
    50,
  );
  await measuredCluster.waitUntilSettled(client);
  const data = new VersionedDataSet(options.keys, options['value-bytes']);
  const startedMs = performance.now();
  const { puts, failed } = await runLoad(context, client, data);
  const putsPerSecond = Math.round((1000 * puts) / (performance.now() - startedMs));
  const refusals = sumCounter(await measuredCluster.waitUntilCaughtUp(client), 'memoryRefusals');
  await forEachChunk({ count: Math.min(data.keys, 200), chunkSize: 1, concurrency: 4 }, async (keyNumber) => {
    await data.getOne(client, violations, keyNumber, operationTimeoutMs);
    if (!data.isUnsettled(keyNumber)) await data.putOne(client, keyNumber, operationTimeoutMs);
  });
  const peakMebibytes = measuredCluster.nodeIds.map((id) =>
    Math.ceil(peakResidentBytes(measuredCluster.pidOf(id)) / mebibyte),
  );
  if (boundMebibytes > 0 && peakMebibytes.some((peak) => peak > boundMebibytes))
    violations.add(`nodes had ${peakMebibytes.join(', ')} MiB, with a bound of ${boundMebibytes}`);
  const limitResult = { boundMebibytes, peakMebibytes, putsPerSecond, refusals, failed };
  log(JSON.stringify(limitResult));
  return limitResult;
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  requireCpuTime();
  const { options } = context;
  const courses = [];
  for (const [index, limitMebibytes] of options.bounds.entries())
    courses.push(
      await measureLimit(
        context,
        index === 0 ? context.measuredCluster : await context.nextCluster(clusterOptionsOf(options)),
        limitMebibytes,
      ),
    );
  return {
    sections: [
      {
        title: `Three nodes, values of ${formatCount(options['value-bytes'])} bytes, ${options.concurrency} operations under way`,
        columns: ['BOUND', 'MOST RESIDENT MiB', 'PUTS/s', 'BUSY FOR MEMORY', 'FAILED'],
        rows: courses.map((limitResult) => [
          limitResult.boundMebibytes === 0 ? 'none' : `${limitResult.boundMebibytes} MiB`,
          limitResult.peakMebibytes.join(' '),
          formatCount(limitResult.putsPerSecond),
          formatCount(limitResult.refusals),
          limitResult.failed,
        ]),
      },
    ],
    stats: { courses },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'memory',
  summary: 'nodes with and without --memory under large values: resident memory against the limit',
  optionSpecs,
  clusterOptionsOf,
  measure,
};
runProgram(program);
