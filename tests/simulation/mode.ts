/** The kinds of simulation that a seed can be run in. */
import { CallsSimulation } from './calls/simulation.js';
import { ClusterSimulation } from './cluster-simulation.js';
import { runSeed, type SimulationClass } from './driver.js';
import { HostSimulation } from './host-simulation.js';
import type { SimRunOptions, SimRunResult } from './run.js';
import { StoreSimulation } from './store/simulation.js';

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

function simulationOf({ isCalls, isCluster, preset }: SimMode): SimulationClass {
  if (isCalls === true) return CallsSimulation;
  if (preset !== undefined) return StoreSimulation;
  return isCluster === true ? ClusterSimulation : HostSimulation;
}

export const runInMode = (seed: number, mode: SimMode): Promise<SimRunResult> =>
  runSeed(simulationOf(mode), seed, mode);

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
