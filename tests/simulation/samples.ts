/**
 * Tests that run a sample of consecutive seeds, from `testSeed` on. Every seed must pass; a failure names the command that repeats it.
 *
 * A sample also states its coverage: what its runs together must have exercised, so that a pass means something. Whether a few seeds do
 * that is chance, so the sample grows until they do, and fails only at a size where chance is no explanation.
 *
 * Without `TEST_FULL=1` a sample ends as soon as it has its coverage.
 *
 * Use `test.serial`: simulations replace methods of the product while they run.
 */
import type { ExecutionContext } from 'ava';
import { hangGuardMs } from '../support/hang-guard.js';
import { sampled } from '../support/sampled.js';
import { testSeed } from '../support/seed.js';
import { checkSeed, type SeedResult } from './mode.js';
import { parseOptions } from './options.js';
import { clusterScenario } from './scenarios/cluster-scenario.js';
import { scenario } from './scenarios/scenario.js';
import { runValueSeed, type ValueRun } from './value-simulation.js';
import { LockLoad, lockRounds, runLockFaults } from './workloads/lock-load.js';
import { QuotaLoad, quotaRounds, quotaScenario } from './workloads/quota-load.js';

/** Conditions on all results of a sample, by their descriptions. */
export type SeedCoverage<Result> = Readonly<Record<string, (results: readonly Result[]) => boolean>>;

export type SeedSample<Result> = {
  readonly seeds: number;
  /** The minimum number of seeds without `TEST_FULL=1`. The default is 1. */
  readonly sampleSeeds?: number;
  readonly coverage: SeedCoverage<Result>;
};

type TestBody = (t: ExecutionContext) => Promise<void>;

/** This timeout only ends a run that hangs. */
export const seedTimeoutMs = hangGuardMs;
const maxExtraSeeds = 40;
/** The second seed, and one in this many after it, is run twice to prove that a seed is always the same run. */
const repeatEvery = 25;

export const sum = <Result>(results: readonly Result[], amountOf: (result: Result) => number): number =>
  results.reduce((total, result) => total + amountOf(result), 0);

/** How many of these kinds of fault no run has injected. */
export const missingKindCount = (results: readonly SeedResult[], kinds: readonly string[]): number =>
  kinds.filter((kind) => !results.some(({ injected }) => kind in injected)).length;

function sampleTest<Result>(
  { seeds, sampleSeeds = 1, coverage }: SeedSample<Result>,
  run: (t: ExecutionContext, seed: number, runsTwice: boolean) => Promise<Result>,
): TestBody {
  return async (t) => {
    const results: Result[] = [];
    const uncovered = (): string[] => Object.keys(coverage).filter((name) => !coverage[name]?.(results));
    for (
      let index = 0;
      index < sampled(seeds, sampleSeeds) || (index < seeds + maxExtraSeeds && uncovered().length > 0);
      index++
    ) {
      t.timeout(seedTimeoutMs);
      results.push(await run(t, testSeed + index, index % repeatEvery === 1));
    }
    t.deepEqual(uncovered(), [], `not covered by ${results.length} seeds from TEST_SEED=${testSeed} on`);
  };
}

/** Seeds of `npm run sim` with these flags. */
export function simulationSample(flags: readonly string[], sample: SeedSample<SeedResult>): TestBody {
  const { mode } = parseOptions(flags);
  return sampleTest(sample, async (t, seed, runsTwice) => {
    const command = ['npm run sim --', ...flags, '--seed', seed].join(' ');
    const result = await checkSeed(seed, mode, runsTwice ? 'always' : 'on failure').catch((error: unknown) => {
      throw new Error(command, { cause: error });
    });
    t.is(result.failure, undefined, command);
    t.false(result.isUnstable, `two runs differ: ${command}`);
    return result;
  });
}

/** Seeds of `npm run sim:values`. */
export const valueSample = (sample: SeedSample<ValueRun>): TestBody =>
  sampleTest(sample, async (t, seed, runsTwice) => {
    const command = `npm run sim:values -- --from ${seed} --seeds 1`;
    const result = await runValueSeed(seed);
    t.is(result.failure, undefined, command);
    if (runsTwice) t.deepEqual(await runValueSeed(seed), result, `two runs differ: ${command}`);
    return result;
  });

/** `npm run sim` does not know the loads that draw their own faults: the small sample repeats a seed of theirs. */
async function withRepeatHint(t: ExecutionContext, seed: number, testBody: TestBody): Promise<void> {
  await testBody(t).catch((error: unknown) => {
    t.log(`TEST_SEED=${seed} npm test -- simulation/seeds.test.ts`);
    throw error;
  });
}

/** Seeds of `quota-load.ts`; five in a row have every eviction policy. */
export function quotaSample(seeds: number): TestBody {
  const coverage: SeedCoverage<{ readonly installed: number; readonly refused: number }> = {
    'replicas that began from a snapshot': (results) =>
      results.filter(({ installed }) => installed > 0).length >= seeds,
    'a full bucket without a policy': (results) => results.filter(({ refused }) => refused > 0).length >= seeds,
  };
  return sampleTest({ seeds, coverage }, async (t, seed) => {
    const counts = { installed: 0, refused: 0 };
    const testBody = clusterScenario({ ...quotaScenario, seeds: [seed] }, async (_, s) => {
      await s.start();
      const load = new QuotaLoad(s);
      await load.run(quotaRounds);
      counts.installed = s.logCount('installed');
      counts.refused = load.counts.refused;
    });
    await withRepeatHint(t, seed, testBody);
    return counts;
  });
}

/** Seeds of `lock-load.ts`. */
export function lockSample(seeds: number): TestBody {
  const coverage: SeedCoverage<number> = {
    'runs in which the lock was held four times': (results) =>
      results.filter((acquisitions) => acquisitions >= 4).length >= seeds,
  };
  return sampleTest({ seeds, coverage }, async (t, seed) => {
    let acquisitions = 0;
    const testBody = scenario({ seeds: [seed], timeoutMs: 1000 }, async (_, s) => {
      const load = new LockLoad(s);
      await runLockFaults(s, load, lockRounds);
      acquisitions = load.counts.held;
    });
    await withRepeatHint(t, seed, testBody);
    return acquisitions;
  });
}
