/**
 * Goal: `bench:compare --before` measures every release, and names what a release cannot run. Method: the program itself beside real
 * builds of the releases, for a few seconds a workload. The figures are not judged.
 */
import { join } from 'node:path';
import t from '#tap';
import type { BenchmarkComparison } from '../../../harness/benchmarks/index.js';
import { runProgram } from '../../../support/cluster.js';
import { releasedBuild, releases } from '../../../upgrade/releases.js';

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
const common = ['put@1', 'get@1', 'stale-get@1', 'batch-put@1', 'batch-get@1', 'ycsb-e@1'];
const newer = ['txn@1', 'txn-apart@1', 'watch@1'];

for (const release of releases) {
  t.test(`release ${release.version} is measured`, async (t) => {
    const asked = release.version === '0.1' ? common : [...common, ...newer];
    const { code, stdout, stderr } = await compare((await releasedBuild(release)).kvd, asked);
    t.equal(code, 0, stderr);
    const { meta, workloads }: BenchmarkComparison = JSON.parse(stdout.toString());
    t.equal(meta.systems.find(({ name }) => name === 'before')?.version.replace('-dev', ''), `${release.version}.0`);
    t.same(workloads.map(({ workload }) => workload).sort(), [...asked].sort());
    for (const { workload, results, notes } of workloads) {
      t.ok((results.before?.perSecond ?? 0) > 0, `${workload} is answered ${notes.join('; ')}`);
      t.match(results.before, { errors: 0, missed: 0 }, `${workload} has no errors`);
      t.equal(results.before?.remark, results.ringraft?.remark, `${workload} runs on the same engine`);
    }
  });
}

t.test('workloads that release 0.1 cannot run are refused by name before anything starts', async (t) => {
  const { code, stderr } = await compare((await releasedBuild(releases[0])).kvd, ['put@1', ...newer]);
  t.equal(code, 2);
  t.match(stderr, '--only txn@1: the build of --before has no transactions in version 0.1.0');
  t.match(stderr, '--only txn-apart@1: the build of --before has no transactions');
  t.match(stderr, '--only watch@1: the build of --before has no watches');
  t.notMatch(stderr, /put@1|starting/);
});
