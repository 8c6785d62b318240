/**
 * Goal: measure a cluster with far more keys than its nodes keep in memory. Method: loading, random gets and scans, a
 * node that is killed and restarted, and a node that joins; on this build, on release 0.2 and on etcd. They run one
 * after another, because a cluster goes on compacting while it is idle.
 */
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import { availableMemoryVariable } from '../../src/protocol/config/index.js';
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import { releasedBuild, releases } from '../upgrade/releases.js';
import type { OptionValues } from './runner/options.js';
import { requireCpuTime } from './runner/options.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';
import { type BigDataStats, runBigDataScenario, statRows } from './scenarios/big-data.js';
import { runEtcdScenario } from './scenarios/big-data-etcd.js';

const optionSpecs = {
  keys: { default: 5_000_000, min: 1000, description: 'number of keys to load' },
  value: { default: 256, min: 24, description: 'size of each value, which is incompressible' },
  shards: { default: 16, min: 1, description: 'number of shards' },
  seconds: { default: 15, min: 1, description: 'duration of the gets, and of the scans' },
  available: { default: 512, min: 512, description: "each node's available memory in MiB; 512 gives the sizes of 0.2" },
  memory: { default: 0, min: 0, description: "each node's --memory in MiB, which it must keep to; 0: none" },
  old: { default: 1, min: 0, description: '0: skip release 0.2' },
  etcd: { default: 1, min: 0, description: '0: skip etcd' },
};
type Options = OptionValues<typeof optionSpecs>;

const mebibyte = 1024 * 1024;

const clusterOptionsOf = ({ shards, available, memory }: Options) => ({
  shards,
  environment: { ...allocatorEnv, [availableMemoryVariable]: `${available}MiB` },
  settings: memory === 0 ? {} : { memory: `${memory}MiB` },
});

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, violations } = context;
  requireCpuTime();
  const kvd = options.old === 0 ? undefined : (await releasedBuild(releases[1])).kvd;
  const present = await runBigDataScenario(context);
  if (options.memory > 0 && (present.peakBytes ?? 0) > options.memory * mebibyte)
    violations.add(`a node used ${formatBytes(present.peakBytes ?? 0)}, more than its limit`);
  const old =
    kvd &&
    (await runBigDataScenario({
      ...context,
      measuredCluster: await context.nextCluster({ ...clusterOptionsOf(options), kvd }),
    }));
  const etcd =
    options.etcd === 0
      ? undefined
      : await runEtcdScenario({ ...context, measuredCluster: await context.nextCluster({}) });

  const stores = Object.entries({ 'THIS BUILD': present, '0.2': old, ETCD: etcd }).filter(
    (store): store is [string, BigDataStats] => typeof store[1] === 'object',
  );
  const rows = Object.entries(statRows).map(([name, [title, format]]) => [
    title,
    ...stores.map(([, stats]) => {
      const value = stats[name as keyof BigDataStats];
      return value === undefined ? '-' : format(value);
    }),
  ]);
  const title = `${formatCount(options.keys)} keys with values of ${options.value} bytes`;
  return { sections: [{ title, columns: ['', ...stores.map(([name]) => name)], rows }], stats: { present, old, etcd } };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'big-data',
  summary: "far more keys than fit in a node's memory: loading, gets, scans, a restart, a join; beside 0.2 and etcd",
  optionSpecs,
  clusterOptionsOf,
  measure,
};
runProgram(program);
