/** Confirms a mutant by a scripted scenario. */
import { failureOf, type TestBody } from '../../support/expected-failure.js';
import type { MutantName } from './mutants.js';
import { withMutant } from './with-mutant.js';

/** A serial test in which the mutant makes `body` fail for this reason. Another test must show that `body` passes without it. */
export const findsMutant =
  (name: MutantName, reason: RegExp, body: TestBody): TestBody =>
  async (t) => {
    const failure = await withMutant(name, () => failureOf(t, body));
    t.regex(failure ?? 'the mutant escaped', reason);
  };
