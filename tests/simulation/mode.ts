/** The kinds of simulation that a seed can be run in. */
import { isClusterMutant } from './cluster-mutants.js';
import { runClusterSeed } from './cluster-simulation.js';
import { isFollowerMutant } from './follower-mutants.js';
import { isIndexMutant } from './index-mutants.js';
import { isLeaderlessMutant } from './leaderless-mutants.js';
import type { MutantName } from './mutants.js';
import type { RunOptions, RunResult } from './run.js';
import { runSeed } from './simulation.js';
import { isSplitMutant } from './split-mutants.js';
import { isStoreMutant } from './store/mutants.js';
import { runStoreSeed } from './store/simulation.js';
import { isTransactionMutant } from './transaction-mutants.js';
import { isWatchMutant } from './watch-mutants.js';

export type Mode = RunOptions & {
  /** Runs whole nodes of a self-managed cluster instead of bare hosts. */
  readonly isCluster?: boolean;
};

/** A result without its history, which is needed only to explain a failure. */
export type SeedResult = Omit<RunResult, 'history'> & {
  /** Whether a second run of the same seed differed from the first. */
  readonly isUnstable: boolean;
};

export function runInMode(seed: number, mode: Mode): Promise<RunResult> {
  if (mode.preset !== undefined) return runStoreSeed(seed, mode);
  return mode.isCluster === true ? runClusterSeed(seed, mode) : runSeed(seed, mode);
}

/** Runs a seed. It is run again, and the two runs are compared, if `twice` is set or the first run failed. */
export async function checkSeed(seed: number, mode: Mode, twice: boolean): Promise<SeedResult> {
  const { history, ...result } = await runInMode(seed, mode);
  if (!twice && result.failure === undefined) return { ...result, isUnstable: false };
  const again = await runInMode(seed, mode);
  const isUnstable =
    again.digest !== result.digest ||
    again.events !== result.events ||
    JSON.stringify(again.history) !== JSON.stringify(history);
  return { ...result, isUnstable };
}

/** The kind of simulation that reaches the code of a mutant. */
export const modeOfMutant = (name: MutantName): Mode => ({
  ...(isStoreMutant(name) && { preset: {} }),
  isCluster: isClusterMutant(name) || isSplitMutant(name) || isStoreMutant(name),
  hasSplits: isSplitMutant(name),
  isLeaderless: isLeaderlessMutant(name),
  isWatched: isWatchMutant(name),
  isIndexed: isIndexMutant(name),
  hasTransactions: isTransactionMutant(name),
  hasResidents: isFollowerMutant(name),
});
