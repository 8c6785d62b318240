/**
 * Goal: records that a release cannot read are written only once none of its nodes is left. Until then a downgrade is possible;
 * afterwards a node of the release is refused before it can do harm.
 * Method: nodes of the release are upgraded, downgraded and started where they must not run, with the level held and then freed.
 */
import t from '#tap';
import { TestCluster } from '../support/cluster.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { judgeFeatureLevel } from './feature-level.js';
import { presentBuild, releasedBuild, releases } from './releases.js';

t.setTimeout(hangGuardMs);

for (const release of releases) {
  t.test(
    `the feature level rises when no node of release ${release.version} is left, and keeps them out`,
    async (t) => {
      const builds = { released: await releasedBuild(release), present: await presentBuild() };
      const cluster = await TestCluster.start({ kvd: builds.released.kvd });
      t.teardown(() => cluster.stop());
      await judgeFeatureLevel(t, cluster, builds);
    },
  );
}
