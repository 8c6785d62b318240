/**
 * Goal: programs written for a release get from an upgraded cluster what they got before: exit codes, fields, headers, metrics,
 * errors.
 * Method: the released kvctl, the released client and plain NATS requests run the same operations before and after a rolling
 * upgrade. No field of a response may be missing or have another meaning.
 */
import t from '#tap';
import { TestCluster } from '../support/cluster.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { untilLevel } from './feature-level.js';
import { recordAnswers } from './recorded-answers.js';
import { presentBuild, releasedBuild, releases } from './releases.js';
import { replaceNode, untilLeadersReturned } from './replacement.js';
import { foundingBuckets } from './stored-data.js';

t.setTimeout(hangGuardMs);

for (const release of releases) {
  t.test(`programs of release ${release.version} get the same responses after the upgrade`, async (t) => {
    const [released, present] = [await releasedBuild(release), await presentBuild()];
    const cluster = await TestCluster.start({ kvd: released.kvd, settings: { buckets: foundingBuckets } });
    t.teardown(() => cluster.stop());
    const client = await cluster.client();
    await untilLevel(cluster, client, released.level);
    await untilLeadersReturned(cluster, client);
    const before = await recordAnswers(cluster, released);
    for (const id of cluster.nodeIds) await replaceNode(cluster, id, present);
    await untilLevel(cluster, client, present.level);
    await untilLeadersReturned(cluster, client);
    const after = await recordAnswers(cluster, released);
    t.comment(`${before.size} responses compared`);
    t.strictSame(before.missingIn(after), []);
  });
}
