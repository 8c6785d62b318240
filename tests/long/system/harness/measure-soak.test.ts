/** Goal: every part of `npm run measure -- soak` works, and a short run says that it is too short. Method: the program itself. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { readRecords } from '../../../harness/measure/soak/samples.js';
import { runProgram } from '../../../support/cluster.js';
import { hasProcFiles, processesWith } from '../../../support/real-cluster/process-stats.js';

const programPath = join(import.meta.dirname, '..', '..', '..', 'harness', 'measure', 'soak.js');

t.test(
  'one round has a fault, work and samples, and its verdict can be repeated',
  { skip: !hasProcFiles() },
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'ringraft-soak-'));
    t.teardown(() => rmSync(directory, { recursive: true, force: true }));
    const args = '--minutes 0.5 --round 30 --speed report -o json'.split(' ');
    const { code, stdout, stderr } = await runProgram(programPath, [...args, '--dir', directory]);
    t.equal(code, 1, stderr);
    const report = JSON.parse(stdout.toString());
    // The fault may take most of so short a run, which then counts as idle.
    const codes = report.failures.map(({ code }: { code: string }) => code).filter((code: string) => code !== 'IDLE');
    t.same(codes, ['TOO_SHORT'], stderr);
    t.same(Object.values(report.faults), [1]);
    t.ok(report.checkedOperations > 0);
    for (const name of ['reads', 'writes', 'closes', 'disappearances']) t.ok(report.work[name] > 0, name);
    const samples = readRecords(directory).filter((record) => record.type === 'sample');
    t.equal(samples.length, 3);
    t.ok(samples.some(({ sessions }) => (sessions?.count ?? 0) > 0));
    for (const name of ['n1', 'n2', 'n3', 'client', 'archiver'])
      t.ok(
        samples.some(({ processes }) => (processes[name]?.openFiles ?? 0) > 0),
        name,
      );
    t.same(processesWith(directory), []);
    const repeated = await runProgram(programPath, [...args, '--judge', directory]);
    t.same([repeated.code, JSON.parse(repeated.stdout.toString())], [1, report]);
  },
);
