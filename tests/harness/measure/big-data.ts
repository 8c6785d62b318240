/**
 * Goal: measure a cluster with far more keys than its nodes keep in memory. Method: an import, random gets and scans, a
 * node that is killed and restarted, background work and a restore; on this build and on the last release, and the first steps
 * on etcd. They run one after another, because a cluster goes on compacting while it is idle.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { formatBytes, formatCount } from '../../../src/base/text/index.js';
import { availableMemoryVariable } from '../../../src/protocol/config/index.js';
import { allocatorEnv } from '../../../src/tools/local-cluster/processes.js';
import { type Build, lastRelease, presentBuild, releasedBuild } from '../../upgrade/releases.js';
import { requireProcFiles } from '../benchmarks/shared/machine.js';
import type { OptionValues } from '../benchmarks/shared/options.js';
import { VersionedDataSet } from './load/data-set.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';
import { backgroundSection } from './scenarios/background-work.js';
import { type BigDataResult, type BigDataStats, runBigDataScenario, statRows, tenthsOf } from './scenarios/big-data.js';
import { runEtcdScenario } from './scenarios/big-data-etcd.js';

const optionSpecs = {
  keys: { default: 2_500_000, min: 1000, description: 'number of keys to load' },
  value: { default: 256, min: 24, description: 'size of each value' },
  text: {
    default: 1,
    min: 0,
    description: '1: text, which stays in the LSM tree; 0: random bytes, which go to value files',
  },
  shards: { default: 16, min: 1, description: 'number of shards' },
  seconds: {
    default: 15,
    min: 1,
    description: 'duration of the gets, of the scans, and of the load before background work',
  },
  rate: {
    default: 200,
    min: 0,
    description: 'operations per second during background work; 0: only its idle duration',
  },
  background: { default: 1, min: 0, description: '0: skip the background work' },
  restore: { default: 1, min: 0, description: '0: skip the restore' },
  available: { default: 512, min: 512, description: "each node's available memory in MiB" },
  memory: { default: 0, min: 0, description: "each node's --memory in MiB, which it must keep to; 0: none" },
  old: { default: 1, min: 0, description: '0: skip the last release' },
  etcd: { default: 1, min: 0, description: '0: skip etcd' },
};
type Options = OptionValues<typeof optionSpecs>;

const mebibyte = 1024 * 1024;

const clusterOptionsOf = ({ shards, available, memory }: Options) => ({
  shards,
  environment: { ...allocatorEnv, [availableMemoryVariable]: `${available}MiB` },
  settings: memory === 0 ? {} : { memory: `${memory}MiB` },
});

const fillerBytes = 16 * mebibyte;
const dataSetOf = ({ keys, value, text }: Options) => new VersionedDataSet(keys, value, fillerBytes, text > 0);

async function measureBuilds(context: MeasurementContext<Options>, rootDirectory: string) {
  const { options } = context;
  const oldBuild = options.old === 0 ? undefined : await releasedBuild(lastRelease);
  const fileFrom = (keyNumber: number): string => join(rootDirectory, `${keyNumber}.ndjson`);
  for (const [from, to] of tenthsOf(options.keys)) await dataSetOf(options).writeImportFile(fileFrom(from), from, to);
  const run = async (build: Build): Promise<BigDataResult> => {
    const cluster = { ...clusterOptionsOf(options), kvd: build.kvd };
    return runBigDataScenario(
      { ...context, measuredCluster: await context.nextCluster(cluster) },
      { build, cluster, data: dataSetOf(options), fileFrom },
      mkdtempSync(join(rootDirectory, 'backups-')),
    );
  };
  return { present: await run(await presentBuild()), old: oldBuild && (await run(oldBuild)) };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, violations } = context;
  requireProcFiles();
  const rootDirectory = mkdtempSync(join(tmpdir(), 'ringraft-big-data-'));
  const { present, old } = await measureBuilds(context, rootDirectory).finally(() =>
    rmSync(rootDirectory, { recursive: true, force: true }),
  );
  const { peakBytes = 0 } = present.stats;
  if (options.memory > 0 && peakBytes > options.memory * mebibyte)
    violations.add(`a node used ${formatBytes(peakBytes)}, more than its limit`);
  const etcd =
    options.etcd === 0
      ? undefined
      : await runEtcdScenario({ ...context, measuredCluster: await context.nextCluster({}) });

  const stores = Object.entries({ 'THIS BUILD': present.stats, [lastRelease.version]: old?.stats, ETCD: etcd }).filter(
    (store): store is [string, BigDataStats] => store[1] !== undefined,
  );
  const rows = Object.entries(statRows).map(([name, [title, format]]) => [
    title,
    ...stores.map(([, stats]) => {
      const value = stats[name as keyof BigDataStats];
      return value === undefined ? '-' : format(value);
    }),
  ]);
  const title = `${formatCount(options.keys)} keys with values of ${options.value} bytes`;
  const sections = [
    { title, columns: ['', ...stores.map(([name]) => name)], rows },
    backgroundSection('This build', present.background, options.rate),
    ...(old ? [backgroundSection(`Release ${lastRelease.version}`, old.background, options.rate)] : []),
  ];
  return { sections, stats: { present, old, etcd } };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'big-data',
  summary:
    "far more keys than fit in a node's memory: import, reads, background work, restore; beside the last release and etcd",
  optionSpecs,
  clusterOptionsOf,
  measure,
};
runProgram(program);
