/** Goal: `--before` gives an older kvd only arguments that it knows, drops none that matters, and names what it cannot run. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { inDirectory } from '../../../support/temporary-directory.js';
import { catalogue, parseCompareFlags } from '../../benchmarks/index.js';
import {
  argumentsFor,
  checkWorkloads,
  inspectOtherBuild,
  unsupportedReasonOf,
} from '../../benchmarks/ringraft/other-build.js';

const first = { kvd: 'kvd.js', version: '0.1.0' };
const second = { kvd: 'kvd.js', version: '0.2.0' };

test('release 0.1 is started without --processes 1, and any other count is left for it to refuse', (t) => {
  const args = (count: string) => ['--node', 'n1', '--processes', count, '--log-format', 'json'];
  t.deepEqual(argumentsFor(first, args('1')), ['--node', 'n1', '--log-format', 'json']);
  t.deepEqual(argumentsFor(first, args('2')), args('2'));
  t.deepEqual(argumentsFor(second, args('1')), args('1'));
});

test('release 0.1 lacks the workloads with transactions and watches, and release 0.2 lacks none', (t) => {
  const lacking = catalogue().filter((workload) => unsupportedReasonOf(first, workload) !== undefined);
  t.deepEqual(
    lacking,
    catalogue().filter(({ family }) => family === 'txn' || family === 'watch'),
  );
  t.throws(() => checkWorkloads(first, catalogue()), {
    code: 'BAD_REQUEST',
    message: /^--only txn@1: .* has no transactions .*--only watch@1: .* has no watches/s,
  });
  t.notThrows(() => checkWorkloads(second, catalogue()));
});

test('a run of everything is not a selection that the other build must be able to run', (t) => {
  const selections = [[], ['--only', 'all'], ['--only', 'txn']].map(
    (args) => parseCompareFlags(args)?.hasExplicitSelection,
  );
  t.deepEqual(selections, [false, false, true]);
});

test('--before is refused unless it names a program that prints a version', (t) =>
  inDirectory('other-build', async (directory) => {
    const kvd = join(directory, 'kvd.js');
    t.throws(() => inspectOtherBuild(kvd), { code: 'BAD_REQUEST', message: `--before: there is no ${kvd}` });
    writeFileSync(kvd, "console.error('not built'); process.exit(3);");
    t.throws(() => inspectOtherBuild(kvd), { code: 'BAD_REQUEST', message: /no version \(exit code 3\)\nnot built$/ });
    writeFileSync(kvd, "console.log('0.1.0');");
    t.deepEqual(inspectOtherBuild(kvd), { kvd, version: '0.1.0' });
  }));
