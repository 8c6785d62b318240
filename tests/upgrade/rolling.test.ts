/** The rolling upgrade from the last release. The long tier has those from earlier ones. */
import t from '#tap';
import { upgradeUnderLoad } from './procedures/rolling-upgrade.js';
import { lastRelease } from './releases.js';

t.test(`a rolling upgrade from release ${lastRelease.version} under load`, (t) => upgradeUnderLoad(t, lastRelease));
