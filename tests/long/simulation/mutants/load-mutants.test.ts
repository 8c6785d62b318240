/**
 * Goal: the checkers of locks and quotas find known bugs. Method: each mutant is enabled in this process, and seeds run
 * until it shows.
 */
import test, { type ExecutionContext } from '#ava';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { Violation } from '../../../simulation/checkers/raft-checks.js';
import { leaseMutants } from '../../../simulation/mutants/lease-mutants.js';
import { quotaMutants } from '../../../simulation/mutants/quota-mutants.js';
import { assertNotStale } from '../../../simulation/mutants/search/stale-mutant.js';
import { seedTimeoutMs } from '../../../simulation/samples.js';
import { ClusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import { Scenario } from '../../../simulation/scenarios/scenario.js';
import { LockLoad, lockRounds, runLockFaults } from '../../../simulation/workloads/lock-load.js';
import { policyOf, QuotaLoad, quotaRounds, quotaScenario } from '../../../simulation/workloads/quota-load.js';
import { maxSeeds } from '../seed-limit.js';

await initHash();

const allSeeds = Array.from({ length: maxSeeds }, (_, at) => at + 1);
/** The seeds with small buckets and a policy whose choice of victims is checked. */
const boundSeeds = allSeeds.filter((seed) => seed % 2 === 0 && ['lru', 'fifo'].includes(policyOf(seed)));

/** `failureOf` resolves with the error of a run, if there was one. */
async function search(
  t: ExecutionContext,
  mutant: string,
  seeds: readonly number[],
  failureOf: (seed: number) => Promise<unknown>,
) {
  for (const seed of seeds) {
    t.timeout(seedTimeoutMs);
    const failure = await failureOf(seed);
    if (failure === undefined) continue;
    assertNotStale(mutant, seed, failure);
    t.true(failure instanceof Violation, String(failure));
    t.log(`seed ${seed}: ${(failure as Error).message}`);
    return;
  }
  t.fail(`escaped ${seeds.length} seeds`);
}

for (const [mutant, apply] of Object.entries(leaseMutants)) {
  test.serial(`the bug "${mutant}" is found`, async (t) => {
    t.teardown(apply());
    await search(t, mutant, allSeeds, async (seed) => {
      const s = new Scenario(seed, { timeoutMs: 1000 });
      await s.start();
      return runLockFaults(s, new LockLoad(s), lockRounds).catch((error: unknown) => error);
    });
  });
}

for (const [mutant, apply] of Object.entries(quotaMutants)) {
  test.serial(`the bug "${mutant}" is found`, async (t) => {
    t.teardown(apply());
    await search(t, mutant, boundSeeds, async (seed) => {
      const s = new ClusterScenario(seed, quotaScenario);
      await s.start();
      return new QuotaLoad(s).run(quotaRounds).catch((error: unknown) => error);
    });
  });
}
