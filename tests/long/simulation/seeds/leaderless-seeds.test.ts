/** Goal: leaderless buckets pass larger samples of seeds. Method: `samples.ts`. */
import test from '#ava';
import { simulationSample, sum } from '../../../simulation/samples.js';
import { sampled } from '../../../support/sampled.js';

const minWritesPerSeed = 38;

const samples = [
  ['keep their guarantees under all faults', [], 50],
  ['can be watched', ['--watched'], 30],
  ['that another site has written from the beginning keep their guarantees', ['--shared-since', '1'], 5],
  ['that had data before another site wrote them keep their guarantees', ['--shared-since', '2'], 5],
  ['outlive joins, drains, moves and lost disks', ['--cluster'], 3],
] as const;

for (const [title, flags, seeds] of samples) {
  test.serial(
    `leaderless buckets ${title}`,
    simulationSample(['--leaderless', ...flags], {
      seeds,
      sampleSeeds: sampled(seeds),
      coverage: {
        writes: (all) => sum(all, ({ leaderless }) => leaderless.writes) > minWritesPerSeed * sampled(seeds),
      },
    }),
  );
}
