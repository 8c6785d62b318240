/** The command line of `npm run test:explore`. */
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { messageOf } from '../../../../src/base/index.js';
import { parseCount, parseDuration } from '../../../../src/base/text/index.js';
import { freshSeed } from '../../../support/seed.js';
import { explore } from './explore.js';
import { simulationSearches, testFileSearches } from './searches.js';

const usage = `npm run test:explore -- [options]

Searches for bugs with fresh seeds. Half of the time goes to the modes of the simulation, and half to the test files that
use TEST_SEED. Each find is printed at once, with the command that replays it.

  --for TIME     start no run after this time, such as 90s or 8h   [default: 10m]
  --only TEXT    only the searches whose command contains the text, such as "npm run sim" or unit/raft
  --jobs N       parallel runs                                     [default: the number of cores]
  --list         print the command of each search, and run nothing
  --help

Exit codes: 0 nothing found; 1 a find; 2 usage.
`;

const print = (text: string): void => void process.stdout.write(`${text}\n`);

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      for: { type: 'string', default: '10m' },
      only: { type: 'string', default: '' },
      jobs: { type: 'string', default: String(availableParallelism()) },
      list: { type: 'boolean' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help === true) {
    process.stdout.write(usage);
    return 0;
  }
  const [durationMs, jobs] = [parseDuration(values.for), parseCount(values.jobs, '--jobs', 1)];
  const groups = [simulationSearches(), testFileSearches()]
    .map((searches) => searches.filter(({ commandOf }) => commandOf('SEED').includes(values.only)))
    .filter((searches) => searches.length > 0);
  if (groups.length === 0) throw new RangeError(`--only: no command contains "${values.only}"; --list prints them`);
  if (values.list === true) {
    for (const { commandOf } of groups.flat()) print(commandOf('SEED'));
    return 0;
  }
  print(`Searching with fresh seeds for ${values.for}.`);
  const endMs = performance.now() + durationMs;
  const isOver = (): boolean => performance.now() >= endMs;
  return explore({ groups, jobs, nextSeed: freshSeed, isOver, print });
}

process.exitCode = await main().catch((error: unknown) => {
  process.stderr.write(`test:explore: ${messageOf(error)}\n`);
  return 2;
});
