/** Runs the model with consecutive seeds. */
import { messageOf } from '../../../../../src/base/index.js';
import { assertNotStale } from '../../../../simulation/mutants/search/stale-mutant.js';
import { mistakes, type Rules, rulesAsTheyAre } from './rules.js';
import { type Focus, Run } from './run.js';

export type Mistake = keyof typeof mistakes;
export type Failure = { readonly seed: number; readonly wrong: string };

/** Returns the first failure, or undefined if all runs pass. */
export function playRuns(from: number, runs: number, mistake: Mistake): Failure | undefined {
  for (let seed = from; seed < from + runs; seed++) {
    const wrong = playOne(seed, mistake);
    if (wrong !== undefined) return { seed, wrong };
  }
  return undefined;
}

function playOne(seed: number, mistake: Mistake, trace?: (line: () => string) => void): string | undefined {
  const [changes, focus]: readonly [Partial<Rules>, Focus] = mistakes[mistake];
  try {
    return new Run(seed, { ...rulesAsTheyAre, ...changes }, focus, trace).play();
  } catch (error) {
    if (mistake !== 'none' && trace === undefined) assertNotStale(mistake, seed, error);
    return messageOf(error);
  }
}

export function describeRun(seed: number, mistake: Mistake): string {
  const lines: string[] = [];
  playOne(seed, mistake, (line) => lines.push(line()));
  return lines.join('\n');
}
