/**
 * Goal: a bucket that a JetStream client creates answers every KV call as real JetStream does.
 * Method: that of tests/system/jetstream/comparison.test.ts, with more seeds and longer runs. A longer run begins with
 * the calls of a shorter one, so `TEST_SEED` repeats a failure of either test here. It runs with the usual nats-server,
 * and with one of the release that Ringraft follows (`recent-server.ts`).
 */
import t from '#tap';
import { compareBodies } from '../../../support/jetstream-comparison/bodies.js';
import { compareWithJetStream } from '../../../support/jetstream-comparison/compare.js';
import { compareOverlaps, missedUnderWrites } from '../../../support/jetstream-comparison/overlaps.js';
import { recentNatsServer } from '../../../support/jetstream-comparison/recent-server.js';
import { startJetStream, startRingraft } from '../../../support/jetstream-comparison/servers.js';
import { expectedFates, fatesOfUnusualKeys } from '../../../support/jetstream-comparison/unusual-keys.js';
import { findNatsBinary } from '../../../support/nats/nats-server.js';
import { sampled } from '../../../support/sampled.js';
import { testSeed } from '../../../support/seed.js';

for (const [name, server] of Object.entries({ usual: { path: findNatsBinary() }, recent: recentNatsServer() })) {
  t.test(`the ${name} nats-server`, { skip: 'unavailableReason' in server && server.unavailableReason }, async (t) => {
    if ('unavailableReason' in server) return;
    const { NATS_SERVER: before } = process.env;
    process.env.NATS_SERVER = server.path;
    const [real, ringraft] = await Promise.all([startJetStream(t), startRingraft(t)]).finally(() => {
      if (before === undefined) delete process.env.NATS_SERVER;
      else process.env.NATS_SERVER = before;
    });

    t.strictSame(await compareBodies(real, ringraft), [], 'request bodies');
    t.strictSame(await fatesOfUnusualKeys(ringraft), expectedFates(ringraft), 'unusual keys');
    for (let seed = testSeed; seed < testSeed + sampled(20, 2) && t.passing(); seed++) {
      const report =
        (await compareWithJetStream(real, ringraft, { seed, calls: 400 })) ??
        (await compareOverlaps(real, ringraft, { seed, rounds: 6 }));
      t.ok(report === undefined, `seed ${seed}`, { report });
    }
    for (let seed = testSeed; seed < testSeed + sampled(3, 1); seed++) {
      for (const each of [real, ringraft])
        t.same(
          await missedUnderWrites(each, seed),
          { keys: 0, watch: 0, filtered: 0, history: 0 },
          `listings, seed ${seed}`,
        );
    }
  });
}
