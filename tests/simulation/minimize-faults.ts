/** Finds a small list of faults that still makes a seed fail the same check. */

import type { SimRunResult } from './run.js';
import type { FaultKind, SimFault } from './world/faults/faults.js';

/** Runs the seed with exactly these faults. */
export type Rerun = (faults: readonly SimFault[]) => Promise<SimRunResult>;

/** Removes one fault after another while the run still fails, in at most `maxRuns` runs. */
export async function minimizeFaults(
  failedRun: SimRunResult,
  rerun: Rerun,
  maxRuns = 60,
): Promise<readonly SimFault[]> {
  let faults = failedRun.faults;
  let runs = 0;
  for (let index = 0; index < faults.length && runs < maxRuns; runs++) {
    const fewerFaults = faults.filter((_, otherIndex) => otherIndex !== index);
    const { failure } = await rerun(fewerFaults);
    if (failure?.check === failedRun.failure?.check) faults = fewerFaults;
    else index++;
  }
  return faults;
}

/** How often each kind of fault was injected, all runs together. */
export function sumFaults(
  totals: Map<FaultKind, number>,
  injected: Readonly<Record<string, number>>,
): Map<FaultKind, number> {
  for (const [kind, count] of Object.entries(injected)) {
    totals.set(kind as FaultKind, (totals.get(kind as FaultKind) ?? 0) + count);
  }
  return totals;
}
