/** The rolling upgrades from the releases before the last one. */
import t from '#tap';
import { upgradeUnderLoad } from '../../upgrade/procedures/rolling-upgrade.js';
import { earlierReleases } from '../../upgrade/releases.js';

for (const release of earlierReleases) {
  t.test(`a rolling upgrade from release ${release.version} under load`, (t) => upgradeUnderLoad(t, release));
}
