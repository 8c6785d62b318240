/**
 * Goal: a node stays within `--memory`, whatever it is sent. Method: for each limit a new cluster of three nodes gets
 * more concurrent large puts and gets than fit, and the peak resident memory of each node is read from the kernel.
 * Afterwards keys are read and written once more.
 */
import { isRingraftError } from '../../src/base/index.js';
import { formatCount } from '../../src/base/text/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { inPieces } from '../../src/tools/load-generator/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import type { TestClusterOptions } from '../support/cluster.js';
import { peakResidentBytes } from '../support/node-memory.js';
import { DataSet } from './data-set.js';
import type { MeasuredCluster } from './measured-cluster.js';
import type { OptionValues } from './options.js';
import { sumOf } from './placement.js';
import { checkProcessorTime } from './processor-time.js';
import { type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const mebibyte = 1024 * 1024;

const specs = {
  bounds: { defaults: [0, 192, 256, 512], least: 0, describe: 'memory limits to measure, in MiB; 0: no limit' },
  keys: { default: 1000, least: 1, describe: 'keys that are overwritten repeatedly' },
  'value-bytes': { default: 500_000, least: 24, describe: 'size of each value' },
  concurrency: { default: 128, least: 1, describe: 'operations in flight; every fourth is a get' },
  seconds: { default: 20, least: 1, describe: 'duration of the load for each limit' },
  allocator: { default: 1, least: 0, describe: '0: without the malloc settings of the systemd unit' },
};
type Options = OptionValues<typeof specs>;

const clusterOf = ({ allocator }: Options): TestClusterOptions => ({
  shards: 16,
  environment: allocator === 0 ? {} : allocatorSettings,
});

async function load({ options, violations }: Stage<Options>, client: RingraftClient, data: DataSet) {
  const endMs = performance.now() + 1000 * options.seconds;
  const tally = { puts: 0, failed: 0 };
  let next = 0;
  const work = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const turn = next++;
      const number = Math.floor(Math.random() * data.keys);
      try {
        if (turn % 4 === 0 || data.isTaken(number)) await data.getOne(client, violations, number, operationTimeoutMs);
        else await data.putOne(client, number, operationTimeoutMs).then(() => tally.puts++);
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        tally.failed++;
      }
    }
  };
  await Promise.all(Array.from({ length: options.concurrency }, work));
  return tally;
}

async function one(stage: Stage<Options>, measured: MeasuredCluster, boundMebibytes: number) {
  const { options, violations, say } = stage;
  for (const id of measured.nodeIds)
    measured.start(id, boundMebibytes === 0 ? [] : ['--memory', `${boundMebibytes}MiB`]);
  const client = await measured.until('a node answers', () => measured.cluster.client(operationTimeoutMs), 50);
  await measured.untilSettled(client);
  const data = new DataSet(options.keys, options['value-bytes']);
  const beganMs = performance.now();
  const { puts, failed } = await load(stage, client, data);
  const putsPerSecond = Math.round((1000 * puts) / (performance.now() - beganMs));
  const refusals = sumOf(await measured.untilLevel(client), 'memoryRefusals');
  await inPieces({ count: Math.min(data.keys, 200), perPiece: 1, atOnce: 4 }, async (number) => {
    await data.getOne(client, violations, number, operationTimeoutMs);
    if (!data.isTaken(number)) await data.putOne(client, number, operationTimeoutMs);
  });
  const peakMebibytes = measured.nodeIds.map((id) => Math.ceil(peakResidentBytes(measured.pidOf(id)) / mebibyte));
  if (boundMebibytes > 0 && peakMebibytes.some((peak) => peak > boundMebibytes))
    violations.add(`nodes had ${peakMebibytes.join(', ')} MiB, with a bound of ${boundMebibytes}`);
  const course = { boundMebibytes, peakMebibytes, putsPerSecond, refusals, failed };
  say(JSON.stringify(course));
  return course;
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  checkProcessorTime();
  const { options } = stage;
  const courses = [];
  for (const [at, bound] of options.bounds.entries())
    courses.push(await one(stage, at === 0 ? stage.measured : await stage.next(clusterOf(options)), bound));
  return {
    sections: [
      {
        title: `Three nodes, values of ${formatCount(options['value-bytes'])} bytes, ${options.concurrency} operations under way`,
        columns: ['BOUND', 'MOST RESIDENT MiB', 'PUTS/s', 'BUSY FOR MEMORY', 'FAILED'],
        rows: courses.map((course) => [
          course.boundMebibytes === 0 ? 'none' : `${course.boundMebibytes} MiB`,
          course.peakMebibytes.join(' '),
          formatCount(course.putsPerSecond),
          formatCount(course.refusals),
          course.failed,
        ]),
      },
    ],
    facts: { courses },
  };
}

const program: Program<typeof specs> = {
  name: 'memory',
  summary: 'nodes with and without --memory under large values: resident memory against the limit',
  specs,
  clusterOf,
  measure,
};
main(program);
