/**
 * Goal: measure a cluster with far more keys than its nodes keep in memory. Method: loading, random gets and scans, a
 * node that is killed and restarted, and a node that joins; on this build, on release 0.2 and on etcd. They run one
 * after another, because a cluster goes on compacting while it is idle.
 */
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import { availableMemoryVariable } from '../../src/protocol/config/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { releasedBuild, releases } from '../upgrade/releases.js';
import { type Figures, figureRows, runCourse } from './big-data-course.js';
import { runEtcdCourse } from './big-data-etcd.js';
import type { OptionValues } from './options.js';
import { checkProcessorTime } from './processor-time.js';
import { type Measurement, main, type Program, type Stage } from './program.js';

const specs = {
  keys: { default: 5_000_000, least: 1000, describe: 'number of keys to load' },
  value: { default: 256, least: 24, describe: 'size of each value, which is incompressible' },
  shards: { default: 16, least: 1, describe: 'number of shards' },
  seconds: { default: 15, least: 1, describe: 'duration of the gets, and of the scans' },
  available: { default: 512, least: 512, describe: "each node's available memory in MiB; 512 gives the sizes of 0.2" },
  memory: { default: 0, least: 0, describe: "each node's --memory in MiB, which it must keep to; 0: none" },
  old: { default: 1, least: 0, describe: '0: skip release 0.2' },
  etcd: { default: 1, least: 0, describe: '0: skip etcd' },
};
type Options = OptionValues<typeof specs>;

const mebibyte = 1024 * 1024;

const clusterOf = ({ shards, available, memory }: Options) => ({
  shards,
  environment: { ...allocatorSettings, [availableMemoryVariable]: `${available}MiB` },
  settings: memory === 0 ? {} : { memory: `${memory}MiB` },
});

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { options, violations } = stage;
  checkProcessorTime();
  const kvd = options.old === 0 ? undefined : (await releasedBuild(releases[1])).kvd;
  const present = await runCourse(stage);
  if (options.memory > 0 && (present.peakBytes ?? 0) > options.memory * mebibyte)
    violations.add(`a node used ${formatBytes(present.peakBytes ?? 0)}, more than its limit`);
  const old = kvd && (await runCourse({ ...stage, measured: await stage.next({ ...clusterOf(options), kvd }) }));
  const etcd = options.etcd === 0 ? undefined : await runEtcdCourse({ ...stage, measured: await stage.next({}) });

  const stores = Object.entries({ 'THIS BUILD': present, '0.2': old, ETCD: etcd }).filter(
    (store): store is [string, Figures] => typeof store[1] === 'object',
  );
  const rows = Object.entries(figureRows).map(([name, [title, show]]) => [
    title,
    ...stores.map(([, figures]) => {
      const figure = figures[name as keyof Figures];
      return figure === undefined ? '-' : show(figure);
    }),
  ]);
  const title = `${formatCount(options.keys)} keys with values of ${options.value} bytes`;
  return { sections: [{ title, columns: ['', ...stores.map(([name]) => name)], rows }], facts: { present, old, etcd } };
}

const program: Program<typeof specs> = {
  name: 'big-data',
  summary: "far more keys than fit in a node's memory: loading, gets, scans, a restart, a join; beside 0.2 and etcd",
  specs,
  clusterOf,
  measure,
};
main(program);
