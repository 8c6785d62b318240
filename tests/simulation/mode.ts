/** The kinds of simulation that a seed can be run in. */
import { runCallsSeed } from './calls/simulation.js';
import { runClusterSeed } from './cluster-simulation.js';
import { runHostSeed } from './host-simulation.js';
import type { SimRunOptions, SimRunResult } from './run.js';
import { runStoreSeed } from './store/simulation.js';

export type SimMode = SimRunOptions & {
  /** Runs whole nodes of a self-managed cluster instead of bare hosts. */
  readonly isCluster?: boolean;
  /** Runs one client's overlapping calls. */
  readonly isCalls?: boolean;
};

/** A result without its history, which is needed only to explain a failure. */
export type SeedResult = Omit<SimRunResult, 'history'> & {
  /** Whether a second run of the same seed differed from the first. */
  readonly isUnstable: boolean;
};

export function runInMode(seed: number, mode: SimMode): Promise<SimRunResult> {
  if (mode.isCalls === true) return runCallsSeed(seed, mode);
  if (mode.preset !== undefined) return runStoreSeed(seed, mode);
  return mode.isCluster === true ? runClusterSeed(seed, mode) : runHostSeed(seed, mode);
}

/** When a seed is run again, to compare the two runs. */
export type RepeatPolicy = 'always' | 'on failure' | 'never';

export async function checkSeed(seed: number, mode: SimMode, repeat: RepeatPolicy): Promise<SeedResult> {
  const { history, ...result } = await runInMode(seed, mode);
  if (repeat === 'never' || (repeat === 'on failure' && result.failure === undefined))
    return { ...result, isUnstable: false };
  const secondRun = await runInMode(seed, mode);
  const isUnstable =
    secondRun.digest !== result.digest ||
    secondRun.events !== result.events ||
    JSON.stringify(secondRun.history) !== JSON.stringify(history);
  return { ...result, isUnstable };
}
