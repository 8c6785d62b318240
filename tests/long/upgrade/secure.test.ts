/** The secured rolling upgrades from the releases before the last one. */
import t from '#tap';
import { upgradeSecured } from '../../upgrade/procedures/secure-upgrade.js';
import { earlierReleases } from '../../upgrade/releases.js';

for (const release of earlierReleases) {
  t.test(`a rolling restart upgrades a secured local cluster of release ${release.version}`, (t) =>
    upgradeSecured(t, release, { isRolling: true }),
  );
}
