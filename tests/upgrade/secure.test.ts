/** The logins of every release, and a secured rolling upgrade from the last one. The long tier has those from earlier ones. */
import t from '#tap';
import { upgradeSecured } from './procedures/secure-upgrade.js';
import { lastRelease, releases } from './releases.js';

for (const release of releases) {
  t.test(`a secured local cluster of release ${release.version} is upgraded, and keeps its logins`, (t) =>
    upgradeSecured(t, release, { isRolling: release === lastRelease }),
  );
}
