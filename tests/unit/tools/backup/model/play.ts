/** Runs the backup model for consecutive seeds. */
import { messageOf } from '../../../../../src/base/index.js';
import { assertNotStale } from '../../../../simulation/mutants/search/stale-mutant.js';
import { mistakes, type Rules, rulesAsTheyAre } from './rules.js';
import { Run } from './run.js';

export type Mistake = keyof typeof mistakes;
type Failure = { readonly seed: number; readonly wrong: string };

export type Played = {
  /** The number of backups that completed. */
  readonly backups: number;
  /** Undefined if no run failed. */
  readonly failure: Failure | undefined;
};

export function playRuns(from: number, runs: number, mistake?: Mistake): Played {
  const rules: Rules = { ...rulesAsTheyAre, ...(mistake === undefined ? {} : mistakes[mistake]) };
  let backups = 0;
  for (let seed = from; seed < from + runs; seed++) {
    const run = new Run(seed, rules);
    try {
      run.play();
    } catch (error) {
      if (mistake !== undefined) assertNotStale(mistake, seed, error);
      return { backups, failure: { seed, wrong: messageOf(error) } };
    }
    backups += run.backups;
  }
  return { backups, failure: undefined };
}
