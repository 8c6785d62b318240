/** A process that runs seeds for `pool.ts`: one request, one response. */
import { checkSeed, type RepeatPolicy, type SeedResult, type SimMode } from './mode.js';
import type { MutantName } from './mutants/mutants.js';
import { withMutant } from './mutants/with-mutant.js';

export type WorkerRequest = {
  readonly seed: number;
  readonly mode: SimMode;
  readonly mutant: MutantName | undefined;
  readonly repeat: RepeatPolicy;
};

process.on('message', ({ seed, mode, mutant, repeat }: WorkerRequest) => {
  const run = (): Promise<SeedResult> => checkSeed(seed, mode, repeat);
  void (mutant === undefined ? run() : withMutant(mutant, run)).then((result) => process.send?.(result));
});
process.on('disconnect', () => process.exit(0));
