/** The stages of an upgrade, and its rollback, from the releases before the last one. */
import t from '#tap';
import { upgradeInStages } from '../../upgrade/procedures/staged-upgrade.js';
import { earlierReleases } from '../../upgrade/releases.js';

for (const release of earlierReleases) {
  t.test(`from release ${release.version} to this build, back, and forward again`, (t) => upgradeInStages(t, release));
}
