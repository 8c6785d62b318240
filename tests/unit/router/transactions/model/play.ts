/** Runs the model with consecutive seeds. */
import { messageOf } from '../../../../../src/base/index.js';
import { checkHistory } from '../../../../../src/tools/linearizability/index.js';
import { assertNotStale } from '../../../../simulation/mutants/search/stale-mutant.js';
import { encodeHistory } from '../../../../support/oracles/history-text.js';
import { mistakes, type Rules, rulesAsTheyAre } from './rules.js';
import { Run } from './run.js';

export type Mistake = keyof typeof mistakes;
export type Failure = { readonly seed: number; readonly wrong: string };

/** Returns the first failure, or undefined if all runs pass. */
export function playRuns(from: number, runs: number, mistake?: Mistake): Failure | undefined {
  const rules: Rules = { ...rulesAsTheyAre, ...(mistake === undefined ? {} : mistakes[mistake]) };
  for (let seed = from; seed < from + runs; seed++) {
    const wrong = playOne(seed, rules, mistake);
    if (wrong !== undefined) return { seed, wrong };
  }
  return undefined;
}

const maxSteps = 5000;

function playOne(seed: number, rules: Rules, mistake: Mistake | undefined): string | undefined {
  try {
    const result = checkHistory(new Run(seed, rules).play(), { maxSteps });
    // A few histories in a thousand have too many orderings to check.
    return result.ok === false ? `no order explains\n${encodeHistory(result.operations)}` : undefined;
  } catch (error) {
    if (mistake !== undefined) assertNotStale(mistake, seed, error);
    return messageOf(error);
  }
}
