/**
 * Goal: a correct store passes a chaos run despite lost messages, and a store that occasionally breaks one guarantee is
 * caught by the workload for that guarantee.
 * Method: whole runs on an in-memory store that lies.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import type { WorkloadName } from '../../../../src/tools/checker/index.js';
import { runChaos } from '../../../support/chaos/chaos-fixture.js';
import type { StoreBug } from '../../../support/chaos/chaos-store.js';
import { testSeed as seed } from '../../../support/seed.js';

test('a correct store passes, although a host gets no responses for a while and half of its writes are applied', async (t) => {
  t.log(`seed ${seed}`);
  const { result, remove } = await runChaos({
    seed,
    duringRun: async (run, store, clock) => {
      await clock.advance(8000);
      const fault = run.onFaultStart({
        kind: 'silence',
        description: 'n1 | n2, n3',
        sides: { n1: 'minority', n2: 'majority', n3: 'majority' },
      });
      store.silentHosts.add('n1');
      await clock.advance(6000);
      store.silentHosts.clear();
      fault.end();
      await clock.advance(8000);
    },
  });
  t.teardown(remove);
  t.deepEqual(result.found, []);
  t.true(result.passed);
  t.deepEqual(result.faults, { silence: 1 });
  t.true(result.operations.unknown > 20);
  t.true(
    result.workloads.every(
      ({ workload, ok, keysJudged, undecided }) =>
        ok > (workload === 'lock' ? 10 : 100) && keysJudged > 0 && undecided === 0,
    ),
  );
  const { shares, failOverMs, hostsRecoveryMs } = result.unavailability.silence ?? t.fail();
  // Requests that were in flight when the fault ended got a response.
  t.true((shares.write?.minority?.ok ?? 99) <= 3);
  t.is(shares.write?.majority?.ok, shares.write?.majority?.all);
  t.true((failOverMs?.max ?? 0) > 0 && (hostsRecoveryMs?.max ?? 0) > 0);
});

/** The workloads that must detect each lie. Others may as well. */
const finders: Readonly<Record<StoreBug, readonly WorkloadName[]>> = {
  staleRead: ['register', 'counter', 'bank', 'list', 'probe'],
  lostWrite: ['register', 'counter', 'retry', 'set', 'bank', 'list', 'watch'],
  doubleApply: ['counter', 'retry', 'list'],
  forgottenRequest: ['retry'],
  failedYetDone: ['register', 'set', 'list', 'probe', 'watch'],
  sessionBack: ['session', 'probe'],
  blindSwap: ['register', 'retry'],
  reordered: ['list'],
  overtaking: ['order'],
  leakingBank: ['bank'],
  forgottenKey: ['set'],
  halfTransaction: ['transfer'],
  wrongAge: ['session', 'probe'],
  silentChange: ['watch'],
  changeBack: ['watch'],
  sharedLock: ['lock'],
  numberBack: ['lock'],
  leaseCutShort: ['lock'],
  stuckLock: ['lock'],
};

/** The percentage of eligible operations that get the lie. Lock operations are rare. */
const liePercentOf = (workloads: readonly WorkloadName[]): number => (workloads.includes('lock') ? 40 : 8);

for (const [bug, workloads] of Object.entries(finders) as [StoreBug, readonly WorkloadName[]][]) {
  test(`a store that lies is detected: ${bug}`, async (t) => {
    t.log(`seed ${seed}`);
    const bugPercent = liePercentOf(workloads);
    const { result, store, directory, remove } = await runChaos({ seed, bug, bugPercent });
    t.teardown(remove);
    t.true(store.triggeredBugs > 0);
    t.false(result.passed);
    const found = new Set(result.found.map(({ workload }) => workload));
    // Only the first findings are kept, so each workload runs alone.
    for (const workload of workloads) {
      if (found.has(workload)) continue;
      const alone = await runChaos({ seed, bug, bugPercent, options: { workloads: [workload] } });
      alone.remove();
      t.true(alone.result.violations > 0, `${workload} finds nothing`);
    }
    for (const { workload, what } of result.found.slice(0, 3)) t.log(`${workload}: ${what}`);
    const files = readdirSync(join(directory, 'violations'));
    t.is(files.length, 2 * result.found.length);
    const page = readFileSync(
      join(directory, 'violations', files.find((name) => name.endsWith('.html')) as string),
      'utf8',
    );
    t.regex(page, /<svg /);
  });
}
