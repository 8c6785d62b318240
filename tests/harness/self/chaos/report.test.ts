/**
 * Goal: a run passes only if all its work was verified, the closing line has the required fields, and the history file
 * reproduces the verdict and the metrics. Method: fixed results, and whole runs on an in-memory store.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import type { WorkloadReport } from '../../../../src/tools/checker/index.js';
import { runChaos } from '../../../support/chaos/chaos-fixture.js';
import { operationsOf } from '../../../support/chaos/chaos-operations.js';
import { testSeed as seed } from '../../../support/seed.js';
import { inDirectory } from '../../../support/temporary-directory.js';
import {
  availabilityOf,
  type ChaosResultInput,
  checkChaosHistory,
  formatSummary,
  readHistoryFile,
  resultOf,
  summaryJsonLine,
  unavailabilityByKind,
} from '../../chaos/index.js';

const aReport = (fields: Partial<WorkloadReport> = {}): WorkloadReport => ({
  workload: 'set',
  ok: 10,
  failed: 1,
  unknown: 2,
  keysJudged: 5,
  operationsJudged: 13,
  keysReadAgain: 5,
  undecided: 0,
  unanswered: [],
  ...fields,
});
const { put } = operationsOf('set');
const windows = availabilityOf(
  [{ kind: 'kill', description: 'SIGKILL of n1', sides: {}, fromMs: 0, toMs: 10 }],
  [put('n2', 1, 2, 'v'), put('n2', 11, 12, 'v')],
  [1],
  ['n2'],
);
const parts = (fields: Partial<ChaosResultInput> = {}): ChaosResultInput => ({
  seed: 7,
  durationMs: 12_345.6,
  operations: { ok: 10, failed: 1, unknown: 2 },
  violationCount: 0,
  found: [],
  windows,
  workloads: [aReport()],
  minOk: () => 1,
  speed: 'enforce',
  waitedMs: {},
  ...fields,
});

test('a run passes only if there is no violation and everything was verified', (t) => {
  t.true(resultOf(parts()).passed);
  const violation = { workload: 'set', key: 'k', description: 'The element k is not there.', operations: [] } as const;
  for (const fields of [
    { violationCount: 1, found: [{ violation, page: '/x/01-set.html' }] },
    { minOk: () => 2 },
    { workloads: [aReport({ unanswered: ['set: read of k'] })] },
    { workloads: [aReport({ undecided: 1 })] },
    { workloads: [aReport(), aReport({ workload: 'bank', keysJudged: 0 })] },
  ]) {
    const result = resultOf(parts(fields));
    t.false(result.passed);
    t.regex(formatSummary(result), /Chaos FAILED/);
  }
});

test('the closing line is one line of JSON with violations, faults, operations and unavailability', (t) => {
  const line = summaryJsonLine(resultOf(parts()));
  t.notRegex(line, /\n/);
  const closing = JSON.parse(line);
  t.deepEqual(Object.keys(closing), ['violations', 'faults', 'operations', 'unavailability']);
  t.deepEqual(closing.faults, { kill: 1 });
  t.deepEqual(closing.operations, { ok: 10, failed: 1, unknown: 2 });
  t.is(closing.unavailability.kill.recoveryMs.median, 2);
});

test('the summary describes each violation and gives the path of its timeline', (t) => {
  const violation = { workload: 'set', key: 'k', description: 'The element k is not there.', operations: [] } as const;
  const found = [{ violation, page: '/x/01-set.html' }];
  const workloads = [aReport(), aReport({ workload: 'bank', keysJudged: 0, unanswered: ['bank: read of b'] })];
  const text = formatSummary(resultOf(parts({ violationCount: 3, found, workloads, minOk: () => 9 })));
  for (const line of [
    /3 violations, 13 operations in 12 s \(10 ok, 1 failed, 2 unknown\), seed 7/,
    /VIOLATION set: The element k is not there\.\n {2}\/x\/01-set\.html/,
    /and 2 more violations/,
    /VACUOUS kill \(SIGKILL of n1\): 1 answers, at least 9 wanted/,
    /IDLE bank/,
    /UNANSWERED bank: read of b/,
  ]) {
    t.regex(text, line);
  }
});

test('checking a recorded history again reproduces the verdict and the metrics', async (t) => {
  t.log(`seed ${seed}`);
  for (const bug of [undefined, 'lostWrite'] as const) {
    const { result, directory, remove } = await runChaos({
      seed,
      ...(bug === undefined ? {} : { bug }),
      options: { rates: { register: 10, set: 30 } },
      duringRun: async (run, store, clock) => {
        await clock.advance(3000);
        const fault = run.onFaultStart({ kind: 'silence', description: 'n1 | n2, n3', sides: { n1: 'minority' } });
        store.silentHosts.add('n1');
        await clock.advance(2000);
        store.silentHosts.clear();
        fault.end();
        await clock.advance(3000);
      },
    });
    t.teardown(remove);
    const { operations, watchEvents, lockOperations, faults, hosts, shards } = await readHistoryFile(
      join(directory, 'history.ndjson'),
    );
    const { ok, failed, unknown } = result.operations;
    t.is(operations.length, ok + failed + unknown);
    t.is(checkChaosHistory(operations, watchEvents, lockOperations).length > 0, bug !== undefined);
    t.true(lockOperations.length > 0);
    t.is(result.violations > 0, bug !== undefined);
    const stats = availabilityOf(faults, operations, shards, hosts);
    t.deepEqual(unavailabilityByKind(stats), result.unavailability as never);
    t.deepEqual(JSON.parse(readFileSync(join(directory, 'result.json'), 'utf8')), JSON.parse(JSON.stringify(result)));
  }
});

test('an invalid history file is rejected with the line number', async (t) => {
  await inDirectory('chaos-history', async (directory) => {
    const path = join(directory, 'history.ndjson');
    writeFileSync(path, '{"run":"x","seed":1,"hosts":[],"shards":[]}\nnonsense\n');
    await t.throwsAsync(readHistoryFile(path), { message: /line 2 is not JSON/ });
    writeFileSync(path, '{"fault":"x"}\n');
    await t.throwsAsync(readHistoryFile(path), { message: /does not begin/ });
  });
});
