/** The rolling upgrade from the last release. The long tier has those from earlier ones. */
import t from '#tap';
import { lastRelease } from './releases.js';
import { upgradeUnderLoad } from './rolling-upgrade.js';

t.test(`a rolling upgrade from release ${lastRelease.version} under load`, (t) => upgradeUnderLoad(t, lastRelease));
