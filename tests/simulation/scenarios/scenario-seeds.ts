/**
 * The seeds that a scripted scenario runs under. Its script decides what happens, and a seed only varies the timing. So `npm test` runs
 * the first seed of each scenario, and `npm run test:long`, which sets `SCENARIO_SEEDS=all`, runs them all.
 */
const seedSelection = process.env.SCENARIO_SEEDS ?? 'first';
if (seedSelection !== 'first' && seedSelection !== 'all')
  throw new Error(`SCENARIO_SEEDS must be "first" or "all", not "${seedSelection}"`);

export const scenarioSeeds = (listedSeeds: readonly number[]): readonly number[] =>
  seedSelection === 'all' ? listedSeeds : listedSeeds.slice(0, 1);
