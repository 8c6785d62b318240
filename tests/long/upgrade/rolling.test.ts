/** The rolling upgrades from the releases before the last one. */
import t from '#tap';
import { earlierReleases } from '../../upgrade/releases.js';
import { upgradeUnderLoad } from '../../upgrade/rolling-upgrade.js';

for (const release of earlierReleases) {
  t.test(`a rolling upgrade from release ${release.version} under load`, (t) => upgradeUnderLoad(t, release));
}
