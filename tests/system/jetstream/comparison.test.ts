/**
 * Goal: a bucket that a JetStream client creates answers every KV call as real JetStream does.
 * Method: seeded random calls go through the same client to both, and every answer and watched event is compared.
 * Further calls overlap: bursts of writes, reads at once, and listings under writes.
 * Two controls check the comparison itself. tests/long has the same with more seeds.
 */
import t from '#tap';
import { compareBodies } from '../../support/jetstream-comparison/bodies.js';
import { compareWithJetStream } from '../../support/jetstream-comparison/compare.js';
import { compareOverlaps, missedUnderWrites } from '../../support/jetstream-comparison/overlaps.js';
import { startJetStream, startRingraft } from '../../support/jetstream-comparison/servers.js';
import { expectedFates, fatesOfUnusualKeys } from '../../support/jetstream-comparison/unusual-keys.js';
import { testSeed } from '../../support/seed.js';

const [real, ringraft] = await Promise.all([startJetStream(t), startRingraft(t)]);
const calls = 120;

t.test('JetStream agrees with itself', async (t) => {
  const run = { seed: testSeed, calls };
  t.equal(await compareWithJetStream(real, await startJetStream(t), run), undefined);
});

t.test('a sharded bucket is found to differ', async (t) => {
  t.equal((await ringraft.cluster.kvctl(['bucket', 'create', 'sharded'])).code, 0);
  const run = { seed: testSeed, calls, bucket: 'sharded' };
  t.match(await compareWithJetStream(real, ringraft, run), /differ/);
});

t.test('a bucket that the client creates agrees with JetStream', async (t) => {
  for (let seed = testSeed; seed < testSeed + 3; seed++) {
    const report = await compareWithJetStream(real, ringraft, { seed, calls });
    t.ok(report === undefined, `seed ${seed}`, { report });
  }
});

t.test('a request body that JetStream takes has the same result', async (t) => {
  t.strictSame(await compareBodies(real, ringraft), []);
});

t.test('a key that was acknowledged is listed and watched', async (t) => {
  t.strictSame(await fatesOfUnusualKeys(ringraft), expectedFates(ringraft));
});

t.test('overlapping calls agree with JetStream', async (t) => {
  t.equal(await compareOverlaps(real, ringraft, { seed: testSeed, rounds: 4 }), undefined);
});

t.test('listings under writes have every key, as in JetStream', async (t) => {
  for (const server of [real, ringraft])
    t.same(await missedUnderWrites(server, testSeed), { keys: 0, watch: 0, filtered: 0, history: 0 });
});
