/** Reads and writes `mutant-seeds.json`: for each mutant, the run that last found it. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { type SeededMutantName, seededMutantNames } from '../mutants.js';

export type MutantSeed = { readonly seed: number; readonly variant: number; readonly check: string };
type MutantSeeds = Partial<Record<SeededMutantName, MutantSeed>>;

/** The file in the source tree, seen from `dist`. */
const seedsFile = new URL('../../../../../tests/simulation/mutants/search/mutant-seeds.json', import.meta.url);

export const readMutantSeeds = (): MutantSeeds => JSON.parse(readFileSync(seedsFile, 'utf8'));

/** Writes one line for each mutant, and drops the mutants that no longer exist. */
export function recordMutantSeed(mutant: SeededMutantName, mutantSeed: MutantSeed): void {
  const seeds: MutantSeeds = { ...readMutantSeeds(), [mutant]: mutantSeed };
  const lines = seededMutantNames
    .filter((name) => name in seeds)
    .map((name) => `  "${name}": ${JSON.stringify(seeds[name])}`);
  // A search may be killed at any moment, so the file is replaced atomically.
  const temporaryPath = `${fileURLToPath(seedsFile)}.${process.pid}`;
  writeFileSync(temporaryPath, `{\n${lines.join(',\n')}\n}\n`);
  renameSync(temporaryPath, seedsFile);
}
