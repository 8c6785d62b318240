/** The stages of an upgrade from the last release, and the programs of earlier ones. The long tier has their stages. */
import t from '#tap';
import { upgradeAtOnce, upgradeInStages } from './procedures/staged-upgrade.js';
import { earlierReleases, lastRelease } from './releases.js';

t.test(`from release ${lastRelease.version} to this build, back, and forward again`, (t) =>
  upgradeInStages(t, lastRelease),
);

for (const release of earlierReleases) {
  t.test(`the programs of release ${release.version} get the same responses from this build`, (t) =>
    upgradeAtOnce(t, release),
  );
}
