/**
 * Goal: `bench:compare --before` measures the last release. Method: the program itself beside a real build of that
 * release, for a few seconds a workload. The figures are not judged.
 */
import { join } from 'node:path';
import t from '#tap';
import type { BenchmarkComparison } from '../../../harness/benchmarks/index.js';
import { runProgram } from '../../../support/cluster.js';
import { lastRelease, releasedBuild } from '../../../upgrade/releases.js';

const programPath = join(import.meta.dirname, '..', '..', '..', 'harness', 'benchmarks', 'main.js');
/** A workload fails if no operation is answered within its measurement, so that is long enough for a very busy machine. */
const brief = '--quick --seconds 3 --settle 0 --records 400 --shards 2 --client-processes 1';

const compare = (kvd: string, workloads: readonly string[]) =>
  runProgram(programPath, [
    ...`${brief} --peers ringraft --installed --brokers 1 -o json`.split(' '),
    '--before',
    kvd,
    '--only',
    workloads.join(','),
  ]);

/** One workload for each method of the client. */
const asked = [
  'put@1',
  'get@1',
  'stale-get@1',
  'batch-put@1',
  'batch-get@1',
  'ycsb-e@1',
  'txn@1',
  'txn-apart@1',
  'watch@1',
];

t.test(`release ${lastRelease.version} is measured`, async (t) => {
  const { code, stdout, stderr } = await compare((await releasedBuild(lastRelease)).kvd, asked);
  t.equal(code, 0, stderr);
  const { meta, workloads }: BenchmarkComparison = JSON.parse(stdout.toString());
  t.equal(meta.systems.find(({ name }) => name === 'before')?.version.replace('-dev', ''), `${lastRelease.version}.0`);
  t.same(workloads.map(({ workload }) => workload).sort(), [...asked].sort());
  for (const { workload, results, notes } of workloads) {
    t.ok((results.before?.perSecond ?? 0) > 0, `${workload} is answered ${notes.join('; ')}`);
    t.match(results.before, { errors: 0, missed: 0 }, `${workload} has no errors`);
    t.equal(results.before?.remark, results.ringraft?.remark, `${workload} runs on the same engine`);
  }
});
