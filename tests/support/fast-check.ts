/**
 * fast-check with the seed of `TEST_SEED` and the counts of `sampled`. Left to itself it takes a new seed from the clock
 * for every property.
 */
import * as library from 'fast-check';
import { sampled } from './sampled.js';
import { testSeed } from './seed.js';

export * from 'fast-check';
// Unlike an object, a module's namespace also holds the library's types.
export * as fc from './fast-check.js';

library.configureGlobal({ seed: testSeed });
// The message of a failure includes the predicate's error, which would otherwise be only its `cause`.
library.installGlobalPlugin(library.defaultReporter({ includeErrorInReport: true }));

/** The library's default. */
const defaultRuns = 100;

/** `numRuns` is the full count. It includes the `examples`, which always run. */
type SampledParameters<Ts> = library.Parameters<Ts> & {
  /** The random cases of a sample, if the usual share would not cover what the test requires of its cases. */
  readonly sampleRuns?: number;
};

export function assert<Ts>(property: library.Property<Ts>, parameters: SampledParameters<Ts> = {}): Promise<void> {
  const { numRuns = defaultRuns, examples = [], sampleRuns } = parameters;
  return library.assert(property, {
    ...parameters,
    numRuns: examples.length + sampled(numRuns - examples.length, sampleRuns),
  });
}

/** By default, the library hardly ever nests JSON more than three levels deep. */
export const jsonValue = (): library.Arbitrary<library.JsonValue> => library.jsonValue({ depthSize: 'large' });
export const json = (): library.Arbitrary<string> => library.json({ depthSize: 'large' });
