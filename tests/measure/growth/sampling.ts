/**
 * Separates the cost of an operation from that of other work in the same processes. A garbage collection, a compaction or
 * the compiler adds processor time to some runs, and real growth adds it to all. So the cheapest run counts.
 */
import { type GrowthCost, growthOf, maxRatioOf } from './verdict.js';

/** One garbage collection can multiply the cost of an operation this short, so it is run once more. */
const shortOperationMs = 150;
/** As many as the two usual clusters together give a short operation. */
const maxRuns = 6;

type Sampler = {
  measureRun(): Promise<GrowthCost>;
  /** Lets a burst of other work pass. */
  pause(): Promise<unknown>;
};

/** The cost on the first usual cluster, and how much more the operation has to do now. */
export type ExpectedCost = { readonly usual: GrowthCost; readonly jobRatio: number };

/** The margin is wide because the last usual cluster may lower the usual cost, and the limit with it. */
const isNearLimit = (cost: GrowthCost, { usual, jobRatio }: ExpectedCost): boolean =>
  growthOf(usual, cost, jobRatio).processor > maxRatioOf(jobRatio) / 2;

/** Memory counts by its maximum, because a later run may reuse what an earlier one added. */
const combineRuns = (a: GrowthCost, b: GrowthCost): GrowthCost => ({
  processorMs: Math.min(a.processorMs, b.processorMs),
  addedMebibytes: Math.max(a.addedMebibytes, b.addedMebibytes),
});

export async function sampleCost({ measureRun, pause }: Sampler, expected?: ExpectedCost): Promise<GrowthCost> {
  let cost = await measureRun();
  for (let runs = 1; runs < maxRuns; runs++) {
    const minRuns = cost.processorMs < shortOperationMs ? 3 : 2;
    if (runs >= minRuns) {
      if (expected === undefined || !isNearLimit(cost, expected)) break;
      await pause();
    }
    cost = combineRuns(cost, await measureRun());
  }
  return cost;
}
