/** The kinds of simulation that a seed can be run in. */
import { runCallsSeed } from './calls/simulation.js';
import { runClusterSeed } from './cluster-simulation.js';
import type { RunOptions, RunResult } from './run.js';
import { runSeed } from './simulation.js';
import { runStoreSeed } from './store/simulation.js';

export type Mode = RunOptions & {
  /** Runs whole nodes of a self-managed cluster instead of bare hosts. */
  readonly isCluster?: boolean;
  /** Runs one client's overlapping calls. */
  readonly isCalls?: boolean;
};

/** A result without its history, which is needed only to explain a failure. */
export type SeedResult = Omit<RunResult, 'history'> & {
  /** Whether a second run of the same seed differed from the first. */
  readonly isUnstable: boolean;
};

export function runInMode(seed: number, mode: Mode): Promise<RunResult> {
  if (mode.isCalls === true) return runCallsSeed(seed, mode);
  if (mode.preset !== undefined) return runStoreSeed(seed, mode);
  return mode.isCluster === true ? runClusterSeed(seed, mode) : runSeed(seed, mode);
}

/** When a seed is run again, to compare the two runs. */
export type Repeat = 'always' | 'on failure' | 'never';

export async function checkSeed(seed: number, mode: Mode, repeat: Repeat): Promise<SeedResult> {
  const { history, ...result } = await runInMode(seed, mode);
  if (repeat === 'never' || (repeat === 'on failure' && result.failure === undefined))
    return { ...result, isUnstable: false };
  const again = await runInMode(seed, mode);
  const isUnstable =
    again.digest !== result.digest ||
    again.events !== result.events ||
    JSON.stringify(again.history) !== JSON.stringify(history);
  return { ...result, isUnstable };
}
