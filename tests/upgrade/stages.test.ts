/**
 * Goals:
 * 1. Programs of the last release get from an upgraded cluster what they got before: exit codes, fields, headers, metrics,
 *    errors. Today's programs get the same from the nodes of that release.
 * 2. A level that is held keeps a downgrade possible, and one feature level more prevents it.
 * 3. The level rises only once no node of the release is left. From then on such a node is refused before it can do harm.
 * Method: a cluster goes to today's build, back, and forward again, and is written to at every stage. The same operations
 * are recorded at the beginning and at the end.
 */
import { join } from 'node:path';
import t, { type Test } from '#tap';
import { featureLevelOf } from '../../src/protocol/wire/index.js';
import { checkReleaseIsRefused } from './feature-level.js';
import { recordResponses } from './recorded-responses.js';
import type { Recording } from './recording.js';
import { type Build, lastRelease, presentBuild, releasedBuild } from './releases.js';
import { UpgradeSite } from './site.js';

type Upgrade = {
  readonly site: UpgradeSite;
  readonly released: Build;
  readonly present: Build;
};

const onAllNodes = (format: number) => [format, format, format];

async function checkHeld(t: Test, { site, released }: Upgrade, title: string): Promise<void> {
  const { current, highest, heldAt } = await site.levelView();
  t.same([current, Math.min(highest, heldAt ?? highest)], [released.level, released.level], title);
  t.same(site.formatVersions, onAllNodes(released.level), 'the directories keep their format');
}

/** Upgrades two nodes without a hold, and the last one with a hold that is set just before. */
async function upgradeWithLateHold(t: Test, upgrade: Upgrade): Promise<void> {
  const { site, released, present } = upgrade;
  await site.replaceNodes(['n1', 'n2'], present);
  await site.cluster.untilSettled();
  const expected = { current: released.level, heldAt: null, behind: [{ node: 'n3', level: released.level }] };
  t.has(await site.levelView(['n3']), expected, 'the level stays as long as one node is a released one');
  const setHold = () => site.output('cluster', 'set', `level=${released.level}`);
  await setHold();
  await site.replaceNodes(['n3'], present);
  // Setting it again makes the manager ask for the nodes' levels without delay.
  await setHold();
  await checkHeld(t, upgrade, 'and as long as it is held');
  await site.replaceNodes(['n3'], released);
  t.equal(featureLevelOf((await site.client.map()).map), released.level, 'a released node can come back');
  await site.replaceNodes(['n3'], present);
}

async function upgradeAndRollBack(t: Test, upgrade: Upgrade): Promise<void> {
  const { site, released, present } = upgrade;
  await site.write('released', released);
  await site.kvctl(released, 'cluster', 'set', `level=${released.level}`);
  // The manager's node is the last, because only a new manager asks for the nodes' levels without delay.
  for (const id of site.cluster.nodeIds.toReversed()) {
    await site.replaceNodes([id], present);
    await site.write(`upgraded-${id}`, present);
  }
  await checkHeld(t, upgrade, 'the level is held');
  await site.replaceNodes(site.cluster.nodeIds, released);
  await site.write('rolled-back', released);
  t.same(await site.wrongKeys(released), [], 'the release reads everything after the rollback');
}

async function raiseLevel(t: Test, { site, released, present }: Upgrade): Promise<void> {
  await site.output('cluster', 'set', 'level=newest');
  await site.untilLevel(present.level);
  t.same(site.formatVersions, onAllNodes(present.level), 'one level higher, the directories get another format');
  t.match(await site.levelView(), { current: present.level, heldAt: null }, 'the upgrade is finished');
  await site.write('risen', released);
  t.same(await site.wrongKeys(released), [], 'the released client reads everything at the newest level');
}

async function checkPrograms(t: Test, { cluster }: UpgradeSite, released: Build, before: Recording): Promise<void> {
  await cluster.untilSettled();
  const after = await recordResponses(cluster, released);
  // The manual of release 0.6 does not name this counter, and CHANGELOG.md lists its removal.
  const missing = before.missingIn(after).filter((difference) => !/copy_?messages_?too_?large/i.test(difference));
  t.strictSame(missing, [], 'the released programs get the same responses after the upgrade');
}

/** Checks that the released kvctl restores what today's kvctl saves at the newest level. */
async function checkSavedData(t: Test, site: UpgradeSite, released: Build): Promise<void> {
  const exported = join(site.cluster.directory, 'export.ndjson');
  await site.output('export', exported);
  await site.kvctl(released, '-b', 'other', 'import', exported);
  t.equal(await site.output('-b', 'other', 'get', 'risen.3'), 'risen.3', "it imports today's export");
  const backups = join(site.cluster.directory, 'backups');
  await site.output('backup', 'create', backups);
  await site.kvctl(released, 'backup', 'restore', backups, 'default', '--as', 'restored');
  t.equal(await site.output('-b', 'restored', 'get', 'risen.3'), 'risen.3', "it restores today's backup");
}

t.test(`from release ${lastRelease.version} to this build, back, and forward again`, async (t) => {
  const [released, present] = [await releasedBuild(lastRelease), await presentBuild()];
  const site = await UpgradeSite.start(t, released);
  const { cluster } = site;
  const upgrade = { site, released, present };
  await cluster.untilSettled();
  const before = await recordResponses(cluster, released);
  t.comment(`${before.size} responses recorded`);
  const ofPresent = await recordResponses(cluster, present);
  t.strictSame(before.missingIn(ofPresent), [], "today's programs get the same responses from the released nodes");

  await upgradeAndRollBack(t, upgrade);
  await site.kvctl(released, 'cluster', 'set', 'level=newest');
  await upgradeWithLateHold(t, upgrade);
  await raiseLevel(t, upgrade);

  await checkPrograms(t, site, released, before);
  await checkSavedData(t, site, released);
  await checkReleaseIsRefused(t, cluster, upgrade, site.client);
});
