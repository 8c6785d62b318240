/**
 * Goal: measure import, export, backup and restore beside release 0.2, and what a backup does to concurrent clients.
 * Method: each build imports the same file, exports it, backs it up when idle and under a steady load, and restores it
 * into a cluster of another shape.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import { availableMemoryVariable } from '../../src/protocol/config/index.js';
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import { type Build, presentBuild, releasedBuild, releases } from '../upgrade/releases.js';
import { VersionedDataSet } from './load/data-set.js';
import type { OptionValues } from './runner/options.js';
import { requireCpuTime } from './runner/options.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  type ReportSection,
  runProgram,
} from './runner/program.js';
import { formatSeconds } from './runner/statistics.js';
import { type BackupRunResult, runBackupScenario } from './scenarios/backup.js';
import { measureEtcdSnapshot } from './scenarios/etcd-snapshot.js';

const optionSpecs = {
  keys: { default: 1_000_000, min: 1, description: 'number of keys' },
  'value-bytes': { default: 100, min: 24, description: 'size of each value' },
  random: { default: 0, min: 0, description: '1: values that do not compress together' },
  binary: { default: 0, min: 0, description: '1: values that are not text' },
  rate: { default: 0, min: 0, description: 'operations per second of the load; 0: a quarter of the peak rate' },
  seconds: { default: 10, min: 0, description: 'duration of the load before each backup; 0: no backups under load' },
  old: { default: 1, min: 0, description: '0: skip release 0.2' },
  etcd: { default: 1, min: 0, description: '0: skip the comparison with etcd' },
};
type Options = OptionValues<typeof optionSpecs>;

const randomFillerBytes = 16 * 1024 * 1024;

/** With 512 MiB available, the caches have the sizes of release 0.2. */
const environment = { ...allocatorEnv, [availableMemoryVariable]: '512MiB' };
const clusterOptionsOf = () => ({ shards: 16, environment });

const dataSetOf = ({ keys, 'value-bytes': bytes, random, binary }: Options): VersionedDataSet =>
  new VersionedDataSet(keys, bytes, random === 0 ? bytes : randomFillerBytes, binary === 0);

function sectionsOf(title: string, { costs, load }: BackupRunResult, old?: BackupRunResult): readonly ReportSection[] {
  const rows = [...costs].map(([name, { ms, kvctl, nodes, nats, kvctlPeakBytes }]) => [
    name,
    formatSeconds(ms),
    ...[kvctl, nodes, nats].map((seconds) => formatSeconds(1000 * seconds)),
    formatBytes(kvctlPeakBytes),
    ...(old === undefined ? [] : [((old.costs.get(name)?.ms ?? 0) / ms).toFixed(1)]),
  ]);
  const columns = ['', 'TOOK', 'CPU: KVCTL', 'NODES', 'NATS', 'KVCTL MEMORY', ...(old ? ['TIMES AS FAST AS 0.2'] : [])];
  return [{ title, columns, rows }, ...(load === undefined ? [] : [load.table])];
}

const statsOf = ({ costs, load }: BackupRunResult) => ({ costs: Object.fromEntries(costs), load: load?.stats });

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, log } = context;
  requireCpuTime();
  const releasedV02 = options.old === 0 ? undefined : await releasedBuild(releases[1]);
  const rootDirectory = mkdtempSync(join(tmpdir(), 'ringraft-backups-'));
  try {
    const file = join(rootDirectory, 'keys.ndjson');
    await dataSetOf(options).writeImportFile(file);
    const scenarioOf = (build: Build) => ({
      build,
      file,
      data: dataSetOf(options),
      directory: mkdtempSync(join(rootDirectory, 'build-')),
      cluster: { shards: 5, environment, kvd: build.kvd },
    });
    const present = await runBackupScenario(context, scenarioOf(await presentBuild()));
    const old =
      releasedV02 &&
      (await runBackupScenario(
        { ...context, measuredCluster: await context.nextCluster({ ...clusterOptionsOf(), kvd: releasedV02.kvd }) },
        scenarioOf(releasedV02),
      ));
    const etcd =
      options.etcd === 0
        ? undefined
        : await measureEtcdSnapshot(rootDirectory, options.keys, options['value-bytes'], log);
    const dataText = `${formatCount(options.keys)} keys with values of ${options['value-bytes']} bytes`;
    const sections = [
      ...sectionsOf(`This build: ${dataText}`, present, old),
      ...(old ? sectionsOf('Release 0.2', old) : []),
    ];
    if (etcd !== undefined) {
      const rows = [
        ['etcdctl snapshot save', formatSeconds(etcd.saveMs)],
        ['etcdutl snapshot restore, one member', formatSeconds(etcd.restoreMs)],
      ];
      sections.push({ title: `etcd: a snapshot of ${formatBytes(etcd.bytes)}`, columns: ['', 'TOOK'], rows });
    }
    return { sections, stats: { present: statsOf(present), old: old && statsOf(old), etcd } };
  } finally {
    rmSync(rootDirectory, { recursive: true, force: true });
  }
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'backup',
  summary: 'import, export, backup and restore, beside release 0.2 and etcd; the latency of clients during a backup',
  optionSpecs,
  clusterOptionsOf,
  measure,
};

runProgram(program);
