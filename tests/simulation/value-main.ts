/** `npm run sim:values`: many seeds of `value-simulation.ts`, in this process. */
import { parseArgs } from 'node:util';
import { messageOf } from '../../src/base/index.js';
import { parseCount } from '../../src/base/text/index.js';
import { startProgress } from '../../src/tools/terminal/index.js';
import { runValueSeed, zeroValueCounts } from './value-simulation.js';

const usage = `npm run sim:values -- [--seeds 1000] [--from 1]

Simulates one engine with value files under crashes, power loss, bit flips and a full disk.
Exit code 1 when a seed fails.
`;

async function main(): Promise<boolean> {
  const { values } = parseArgs({
    options: {
      seeds: { type: 'string', default: '1000' },
      from: { type: 'string', default: '1' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help === true) return process.stdout.write(usage);
  const [seeds, from] = [parseCount(values.seeds, '--seeds', 1), parseCount(values.from, '--from', 0)];
  const sums = { ...zeroValueCounts };
  const progress = startProgress({ err: process.stderr }, 'simulating', seeds, 'seeds');
  let failures = 0;
  for (let seed = from; seed < from + seeds; seed++) {
    const { failure, counts } = await runValueSeed(seed);
    progress.advance(1);
    for (const name of Object.keys(sums) as (keyof typeof sums)[]) sums[name] += counts[name];
    if (failure === undefined) continue;
    failures++;
    process.stdout.write(`seed ${seed} fails: ${failure.message}\n`);
  }
  progress.stop();
  process.stdout.write(`${JSON.stringify({ seeds, failures, ...sums })}\n`);
  return failures === 0;
}

main().then(
  (hasPassed) => process.exit(hasPassed ? 0 : 1),
  (error: unknown) => {
    process.stderr.write(`sim:values: ${messageOf(error)}\n`);
    process.exit(2);
  },
);
