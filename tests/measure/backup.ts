/**
 * Goal: measure import, export, backup and restore beside release 0.2, and what a backup does to concurrent clients.
 * Method: each build imports the same file, exports it, backs it up when idle and under a steady load, and restores it
 * into a cluster of another shape.
 */
import { createWriteStream, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import { availableMemoryVariable } from '../../src/protocol/config/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { type Build, presentBuild, releasedBuild, releases } from '../upgrade/releases.js';
import { type CourseResult, runCourse } from './backup-course.js';
import { DataSet } from './data-set.js';
import { etcdSnapshot } from './etcd-snapshot.js';
import { inSeconds } from './figures.js';
import type { OptionValues } from './options.js';
import { checkProcessorTime } from './processor-time.js';
import { type Measurement, main, type Program, type Section, type Stage } from './program.js';

const specs = {
  keys: { default: 1_000_000, least: 1, describe: 'number of keys' },
  'value-bytes': { default: 100, least: 24, describe: 'size of each value' },
  random: { default: 0, least: 0, describe: '1: values that do not compress together' },
  binary: { default: 0, least: 0, describe: '1: values that are not text' },
  rate: { default: 0, least: 0, describe: 'operations per second of the load; 0: a quarter of the peak rate' },
  seconds: { default: 10, least: 0, describe: 'duration of the load before each backup; 0: no backups under load' },
  old: { default: 1, least: 0, describe: '0: skip release 0.2' },
  etcd: { default: 1, least: 0, describe: '0: skip the comparison with etcd' },
};
type Options = OptionValues<typeof specs>;

const randomFillerBytes = 16 * 1024 * 1024;
const linesPerWrite = 1000;

/** With 512 MiB available, the caches have the sizes of release 0.2. */
const environment = { ...allocatorSettings, [availableMemoryVariable]: '512MiB' };
const clusterOf = () => ({ shards: 16, environment });

const dataSetOf = ({ keys, 'value-bytes': bytes, random, binary }: Options): DataSet =>
  new DataSet(keys, bytes, random === 0 ? bytes : randomFillerBytes, binary === 0);

function* textOf(data: DataSet): Generator<string> {
  for (let from = 0; from < data.keys; from += linesPerWrite) {
    const length = Math.min(linesPerWrite, data.keys - from);
    yield Array.from({ length }, (_, at) => `${JSON.stringify(data.firstRecordOf(from + at))}\n`).join('');
  }
}

function sectionsOf(title: string, { costs, load }: CourseResult, old?: CourseResult): readonly Section[] {
  const rows = [...costs].map(([name, { ms, kvctl, nodes, nats, kvctlPeakBytes }]) => [
    name,
    inSeconds(ms),
    ...[kvctl, nodes, nats].map((seconds) => inSeconds(1000 * seconds)),
    formatBytes(kvctlPeakBytes),
    ...(old === undefined ? [] : [((old.costs.get(name)?.ms ?? 0) / ms).toFixed(1)]),
  ]);
  const columns = ['', 'TOOK', 'CPU: KVCTL', 'NODES', 'NATS', 'KVCTL MEMORY', ...(old ? ['TIMES AS FAST AS 0.2'] : [])];
  return [{ title, columns, rows }, ...(load === undefined ? [] : [load.table])];
}

const factsOf = ({ costs, load }: CourseResult) => ({ costs: Object.fromEntries(costs), load: load?.facts });

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { options, say } = stage;
  checkProcessorTime();
  const released = options.old === 0 ? undefined : await releasedBuild(releases[1]);
  const places = mkdtempSync(join(tmpdir(), 'ringraft-backups-'));
  try {
    const file = join(places, 'keys.ndjson');
    await pipeline(textOf(dataSetOf(options)), createWriteStream(file));
    const courseOf = (build: Build) => ({
      build,
      file,
      data: dataSetOf(options),
      directory: mkdtempSync(join(places, 'build-')),
      cluster: { shards: 5, environment, kvd: build.kvd },
    });
    const present = await runCourse(stage, courseOf(await presentBuild()));
    const old =
      released &&
      (await runCourse(
        { ...stage, measured: await stage.next({ ...clusterOf(), kvd: released.kvd }) },
        courseOf(released),
      ));
    const etcd = options.etcd === 0 ? undefined : await etcdSnapshot(places, options.keys, options['value-bytes'], say);
    const what = `${formatCount(options.keys)} keys with values of ${options['value-bytes']} bytes`;
    const sections = [
      ...sectionsOf(`This build: ${what}`, present, old),
      ...(old ? sectionsOf('Release 0.2', old) : []),
    ];
    if (etcd !== undefined) {
      const rows = [
        ['etcdctl snapshot save', inSeconds(etcd.saveMs)],
        ['etcdutl snapshot restore, one member', inSeconds(etcd.restoreMs)],
      ];
      sections.push({ title: `etcd: a snapshot of ${formatBytes(etcd.bytes)}`, columns: ['', 'TOOK'], rows });
    }
    return { sections, facts: { present: factsOf(present), old: old && factsOf(old), etcd } };
  } finally {
    rmSync(places, { recursive: true, force: true });
  }
}

const program: Program<typeof specs> = {
  name: 'backup',
  summary: 'import, export, backup and restore, beside release 0.2 and etcd; the latency of clients during a backup',
  specs,
  clusterOf,
  measure,
};

main(program);
