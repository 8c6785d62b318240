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
import { newestFeatureLevel } from '../../src/base/index.js';
import { loadCompression } from '../../src/storage/value-files/index.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { sampled } from '../support/sampled.js';
import { testSeed } from '../support/seed.js';
import { BoundLoad, boundRounds, boundScenario } from './bound-load.js';
import { clusterScenario } from './cluster-scenario.js';
import { LockLoad, lockRounds, underFaults } from './lock-load.js';
import { checkSeed, type SeedResult } from './mode.js';
import { parseOptions } from './options.js';
import { scenario } from './scenario.js';
import { runValueSeed, type ValueRun } from './value-simulation.js';

/** Conditions on all results of a sample, by their descriptions. */
export type Coverage<Result> = Readonly<Record<string, (results: readonly Result[]) => boolean>>;

export type Sample<Result> = { readonly seeds: number; readonly coverage: Coverage<Result> };

type Implementation = (t: ExecutionContext) => Promise<void>;

/** This timeout only ends a run that hangs. */
export const seedTimeoutMs = hangGuardMs;
const maxExtraSeeds = 40;
/** The second seed, and one in this many after it, is run twice to prove that a seed is always the same run. */
const repeatEvery = 25;

export const sum = <Result>(results: readonly Result[], of: (result: Result) => number): number =>
  results.reduce((total, result) => total + of(result), 0);

/** How many of these kinds of fault no run has injected. */
export const missing = (results: readonly SeedResult[], kinds: readonly string[]): number =>
  kinds.filter((kind) => !results.some(({ injected }) => kind in injected)).length;

export function sampleOf<Result>(
  { seeds, coverage }: Sample<Result>,
  run: (t: ExecutionContext, seed: number, twice: boolean) => Promise<Result>,
): Implementation {
  return async (t) => {
    const results: Result[] = [];
    const uncovered = (): string[] => Object.keys(coverage).filter((name) => !coverage[name]?.(results));
    for (let at = 0; at < sampled(seeds, 1) || (at < seeds + maxExtraSeeds && uncovered().length > 0); at++) {
      t.timeout(seedTimeoutMs);
      results.push(await run(t, testSeed + at, at % repeatEvery === 1));
    }
    t.deepEqual(uncovered(), [], `not covered by ${results.length} seeds from TEST_SEED=${testSeed} on`);
  };
}

/** Seeds of `npm run sim` with these flags. */
export function simulationSample(flags: readonly string[], sample: Sample<SeedResult>): Implementation {
  const { mode } = parseOptions(flags);
  return sampleOf(sample, async (t, seed, twice) => {
    const command = ['npm run sim --', ...flags, '--seed', seed].join(' ');
    const result = await checkSeed(seed, mode, twice ? 'always' : 'on failure').catch((error: unknown) => {
      throw new Error(command, { cause: error });
    });
    t.is(result.failure, undefined, command);
    t.false(result.isUnstable, `two runs differ: ${command}`);
    return result;
  });
}

/** Seeds of `npm run sim:values`. */
export const valueSample = (sample: Sample<ValueRun>): Implementation =>
  sampleOf(sample, async (t, seed, twice) => {
    const command = `npm run sim:values -- --from ${seed} --seeds 1`;
    const compression = await loadCompression();
    const result = await runValueSeed(seed, compression);
    t.is(result.failure, undefined, command);
    if (twice) t.deepEqual(await runValueSeed(seed, compression), result, `two runs differ: ${command}`);
    return result;
  });

/** `npm run sim` does not know the loads that draw their own faults: the small sample repeats a seed of theirs. */
async function repeatable(t: ExecutionContext, seed: number, implementation: Implementation): Promise<void> {
  await implementation(t).catch((error: unknown) => {
    t.log(`TEST_SEED=${seed} npm test -- simulation/seeds.test.ts`);
    throw error;
  });
}

/** Seeds of `bound-load.ts`; five in a row have every eviction policy. */
export function boundSample(seeds: number): Implementation {
  const coverage: Coverage<{ readonly installed: number; readonly refused: number }> = {
    'replicas that began from a snapshot': (all) => all.filter(({ installed }) => installed > 0).length >= seeds,
    'a full bucket without a policy': (all) => all.filter(({ refused }) => refused > 0).length >= seeds,
  };
  return sampleOf({ seeds, coverage }, async (t, seed) => {
    const counts = { installed: 0, refused: 0 };
    const story = clusterScenario({ ...boundScenario, seeds: [seed] }, async (_, s) => {
      await s.begin();
      const load = new BoundLoad(s);
      await load.run(boundRounds);
      counts.installed = s.logged('installed');
      counts.refused = load.counts.refused;
    });
    await repeatable(t, seed, story);
    return counts;
  });
}

/** Seeds of `lock-load.ts`. */
export function lockSample(seeds: number): Implementation {
  const coverage: Coverage<number> = {
    'runs in which the lock was held four times': (all) => all.filter((held) => held >= 4).length >= seeds,
  };
  return sampleOf({ seeds, coverage }, async (t, seed) => {
    let held = 0;
    const story = scenario({ level: newestFeatureLevel, seeds: [seed], timeoutMs: 1000 }, async (_, s) => {
      const load = new LockLoad(s);
      await underFaults(s, load, lockRounds);
      held = load.counts.held;
    });
    await repeatable(t, seed, story);
    return held;
  });
}
