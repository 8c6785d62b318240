/** What `npm run test:explore` runs with fresh seeds. */
import { exec } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { packageRoot } from '../../../../src/base/index.js';
import { parseOptions } from '../../../simulation/options.js';
import type { SeedWorker } from '../../../simulation/pool.js';
import { testFilesOf } from '../jobs.js';

export type SeedSearch = {
  /** The command that replays a run. */
  commandOf(seed: number | string): string;
  /** Resolves with the failure, if there was one. */
  run(seed: number, worker: SeedWorker): Promise<string | undefined>;
};

const root = packageRoot();
/** One in this many seeds runs twice, to check determinism. */
const repeatEvery = 50;
const maxReportedLines = 60;

const simulationModes = [
  '',
  '--residents',
  '--watched',
  '--indexed',
  '--transactions',
  '--leaderless',
  '--leaderless --watched',
  '--leaderless --shared-since 2',
  '--leaderless --cluster',
  '--cluster',
  '--cluster --with set-replication',
  '--value-files',
  '--splits',
  '--splits --value-files',
  '--calls',
  '--store',
  '--store --on servers,jetstream --off others',
  '--store --on new-cluster,old-machines,upgrade,recovery,leaderless,move --off others',
];

export function simulationSearch(flagText: string): SeedSearch {
  const flags = flagText.split(' ').filter(Boolean);
  const { mode, mutant } = parseOptions(flags);
  return {
    commandOf: (seed) => ['npm run sim --', ...flags, '--seed', seed].join(' '),
    async run(seed, worker) {
      const repeat = seed % repeatEvery === 0 ? 'always' : 'on failure';
      const { failure, isUnstable } = await worker.run({ seed, mode, mutant, repeat });
      return isUnstable ? 'two runs of this seed differ' : failure?.message;
    },
  };
}

/** Runs the very command that it reports. */
export const commandSearch = (commandOf: SeedSearch['commandOf']): SeedSearch => ({
  commandOf,
  run: (seed) =>
    new Promise((resolve) => {
      exec(`${commandOf(seed)} 2>&1`, { cwd: root, maxBuffer: Number.POSITIVE_INFINITY }, (error, output) =>
        resolve(error === null ? undefined : output.trim().split('\n').slice(-maxReportedLines).join('\n')),
      );
    }),
});

export const simulationSearches = (): readonly SeedSearch[] => [
  ...simulationModes.map(simulationSearch),
  commandSearch((seed) => `npm run sim:values -- --seeds 100 --from ${seed}`),
  commandSearch((seed) => `npm run sim:placement -- --nodes 100 --shards 1000 --seed ${seed}`),
];

/** The test files that import `testSeed`, directly or through other files of `tests`. */
function findSeededFiles(): readonly string[] {
  const testFiles = testFilesOf('.');
  const importsByFile = new Map<string, readonly string[]>();
  const reached = new Set(testFiles);
  for (const path of reached) {
    const specifiers = [
      ...readFileSync(join(root, path), 'utf8').matchAll(/^(?:import|export|\}).* from ["'](\.[^"']+)["']/gm),
    ];
    const imports = specifiers
      .map(([, specifier = '']) => join(dirname(path), specifier))
      .filter((imported) => /^dist\/tests\/(?!runner\/)/.test(imported) && existsSync(join(root, imported)));
    importsByFile.set(path, imports);
    for (const imported of imports) reached.add(imported);
  }
  const seeded = new Set(['dist/tests/support/seed.js']);
  for (const path of seeded) for (const [file, imports] of importsByFile) if (imports.includes(path)) seeded.add(file);
  return testFiles.filter((path) => seeded.has(path));
}

/** The long tests run a sample of their cases, so that one run does not take the whole time. The searches above cover their simulations. */
export const testFileSearches = (): readonly SeedSearch[] =>
  findSeededFiles()
    .map((path) => path.replace(/^dist\/tests\/(.*)\.js$/, '$1.ts'))
    .filter((path) => !path.startsWith('long/simulation/'))
    .map((path) =>
      commandSearch((seed) => `TEST_FULL=${path.startsWith('long/') ? 0 : 1} TEST_SEED=${seed} npm test -- ${path}`),
    );
