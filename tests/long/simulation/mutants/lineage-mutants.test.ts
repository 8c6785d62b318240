/**
 * Goal: the lineage scenarios detect each mutant that they target. Method: a mutant is enabled, and its scenario must
 * fail in the expected way.
 */
import test from '#ava';
import { lineageMutants, withLineageMutant } from '../../../simulation/mutants/lineage-mutants.js';
import { type lineageScenarios, runLineageScenario } from '../../../simulation/scenarios/watches/lineage-scenarios.js';

const wrongData = /caught up with wrong data/;

const cases: readonly (readonly [keyof typeof lineageMutants, keyof typeof lineageScenarios, RegExp])[] = [
  ['token-of-another-history', 'foundedAnew', wrongData],
  ['token-of-another-history', 'restoredIntoNewCluster', wrongData],
  ['token-of-another-history', 'rolledBack', /never catches up/],
  ['revision-alone', 'rolledBack', wrongData],
  ['terms-for-numbers', 'rolledBack', wrongData],
  ['number-kept-over-restart', 'rolledBack', wrongData],
  ['newest-number-in-token', 'intact', /reset as \[diverged/],
  ['lost-events-overlooked', 'rolledBack', /reset as \[\] instead of \[diverged\]/],
];

test('every mutant has a scenario', (t) => {
  t.deepEqual(new Set(cases.map(([mutant]) => mutant)), new Set(Object.keys(lineageMutants)));
});

for (const [mutant, story, message] of cases) {
  test.serial(`${mutant} fails the scenario ${story}`, async (t) => {
    await t.throwsAsync(
      withLineageMutant(mutant, () => runLineageScenario(story, 1)),
      { message },
    );
  });
}
