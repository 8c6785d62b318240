/**
 * Goal: a bucket that a JetStream client creates answers every KV call as real JetStream does.
 * Method: that of tests/system/jetstream-comparison.test.ts, with more seeds and longer runs. A longer run begins with
 * the calls of a shorter one, so `TEST_SEED` repeats a failure of either test here.
 */
import t from '#tap';
import { compareWithJetStream } from '../../support/jetstream-comparison/compare.js';
import { startJetStream, startRingraft } from '../../support/jetstream-comparison/servers.js';
import { testSeed } from '../../support/seed.js';

const [real, ringraft] = await Promise.all([startJetStream(t), startRingraft(t)]);

t.test('a bucket that the client creates agrees with JetStream', async (t) => {
  for (let seed = testSeed; seed < testSeed + 20 && t.passing(); seed++) {
    const report = await compareWithJetStream(real, ringraft, { seed, calls: 400 });
    t.ok(report === undefined, `seed ${seed}`, { report });
  }
});
