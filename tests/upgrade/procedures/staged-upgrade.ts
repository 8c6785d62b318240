/**
 * Goals:
 * 1. Programs of a release get from an upgraded cluster what they got before: exit codes, fields, headers, metrics, errors.
 *    Today's programs get the same from the nodes of the last release.
 * 2. The advice of docs/operations.md keeps a downgrade to each release possible, and one feature level more prevents it.
 * 3. The level rises only once no node of the release is left. From then on such a node is refused before it can do harm.
 * Method: one cluster of each release goes to today's build, back, and forward again, and is written to at every stage. The
 * steps are read from the page. The same operations are recorded at the beginning and at the end.
 */
import { join } from 'node:path';
import type { Test } from 'tap';
import { supports } from '../../../src/base/index.js';
import { featureLevelOf } from '../../../src/protocol/wire/index.js';
import { checkReleaseIsRefused } from '../feature-level.js';
import { contendForLock } from '../lock-contention.js';
import { orderedBucketChecks } from '../ordered-refusals.js';
import { recordResponses } from '../recorded-responses.js';
import type { Recording } from '../recording.js';
import { type Build, lastRelease, presentBuild, type Release, releasedBuild } from '../releases.js';
import { adviceFor, type LevelHold, UpgradeSite } from '../site.js';

type Upgrade = {
  readonly site: UpgradeSite;
  readonly released: Build;
  readonly present: Build;
  readonly hold: LevelHold;
  readonly finish: string;
};

const onAllNodes = (format: number) => [format, format, format];

async function checkHeld(t: Test, { site, released }: Upgrade, title: string): Promise<void> {
  const { current, highest, heldAt } = await site.levelView();
  t.same([current, Math.min(highest, heldAt ?? highest)], [released.level, released.level], title);
  t.same(site.formatVersions, onAllNodes(released.level), 'the directories keep their format');
}

/** Upgrades two nodes without a hold, and the last one with a hold that is set just before. */
async function upgradeWithLateHold(t: Test, upgrade: Upgrade, whileMixed?: () => Promise<void>): Promise<void> {
  const { site, released, present } = upgrade;
  await site.replaceNodes(['n1', 'n2'], present);
  // n1 is the preferred manager, and a manager of release 0.1 cannot hold a level.
  await site.cluster.untilSettled();
  const expected = { current: released.level, heldAt: null, behind: [{ node: 'n3', level: released.level }] };
  t.has(await site.levelView(['n3']), expected, 'the level stays as long as one node is a released one');
  await whileMixed?.();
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
  const { site, released, present, hold } = upgrade;
  await site.write('released', released);
  await site.holdLevel(hold, released);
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

async function raiseLevel(t: Test, { site, released, present, hold, finish }: Upgrade): Promise<void> {
  const { cluster } = site;
  const higher = hold.level + 1;
  // The variable, where there is one, is at the higher level already.
  await site.output('cluster', 'set', `level=${'variable' in hold ? 'newest' : higher}`);
  await site.untilLevel(higher);
  t.same(site.formatVersions, onAllNodes(higher), 'one level higher, the directories get another format');
  await cluster.signal('n3', 'SIGTERM');
  cluster.kvd = released.kvd;
  t.equal(await cluster.startNode('n3').exited, 1, 'and the release does not start');
  t.match(
    cluster.logOf('n3'),
    new RegExp(`has data format ${higher}, (but )?this kvd reads (only )?(1 to )?${released.level}`),
    'it says why',
  );

  if ('variable' in hold) {
    await site.holdLevel(hold, present);
    cluster.kvd = present.kvd;
    t.equal(await cluster.startNode('n3').exited, 2, 'the variable does not lower the level again');
    t.match(
      cluster.logOf('n3'),
      `${hold.variable} is ${hold.level}, but the data directory has feature level`,
      'kvd says why',
    );
    t.equal(finish, 'remove the variable, and restart node by node', 'the page says how to finish');
    delete site.environment[hold.variable];
    for (const id of cluster.nodeIds.toReversed()) await site.replaceNodes([id], present);
  } else {
    await site.replaceNodes(['n3'], present);
    await site.output(...(/^run `kvctl (.+)`$/.exec(finish)?.[1] ?? '').split(' '));
  }
  await site.untilLevel(present.level);
  t.match(await site.levelView(), { current: present.level, heldAt: null }, 'the upgrade is finished');
  await writeAtNewestLevel(t, site, released);
}

async function writeAtNewestLevel(t: Test, site: UpgradeSite, released: Build): Promise<void> {
  await site.write('risen', released);
  t.same(await site.wrongKeys(released), [], 'the released client reads everything at the newest level');
}

async function checkPrograms(t: Test, { cluster }: UpgradeSite, released: Build, before: Recording): Promise<void> {
  await cluster.untilSettled();
  const after = await recordResponses(cluster, released);
  t.strictSame(before.missingIn(after), [], 'the released programs get the same responses after the upgrade');
}

/** Checks that the released kvctl restores what today's kvctl saves at the newest level. */
async function checkSavedData(t: Test, site: UpgradeSite, released: Build): Promise<void> {
  const exported = join(site.cluster.directory, 'export.ndjson');
  await site.output('export', exported);
  await site.kvctl(released, '-b', 'other', 'import', exported);
  t.equal(await site.output('-b', 'other', 'get', 'risen.3'), 'risen.3', "it imports today's export");
  if (!supports(released.level, 'backups')) return;
  const backups = join(site.cluster.directory, 'backups');
  await site.output('backup', 'create', backups);
  await site.kvctl(released, 'backup', 'restore', backups, 'default', '--as', 'restored');
  t.equal(await site.output('-b', 'restored', 'get', 'risen.3'), 'risen.3', "it restores today's backup");
}

export async function upgradeInStages(t: Test, release: Release): Promise<void> {
  const [released, present] = [await releasedBuild(release), await presentBuild()];
  const site = await UpgradeSite.start(t, released);
  const { cluster } = site;
  const upgrade = { site, released, present, ...adviceFor(release) };
  const { hold } = upgrade;
  await cluster.untilSettled();
  const ordered = release.version === '0.2' ? await orderedBucketChecks(t, cluster, released, present) : undefined;
  await ordered?.withReleasedManager();
  const before = await recordResponses(cluster, released);
  t.comment(`${before.size} responses recorded`);
  if (release === lastRelease) {
    const ofPresent = await recordResponses(cluster, present, released.level);
    t.strictSame(before.missingIn(ofPresent), [], "today's programs get the same responses from the released nodes");
  }

  await upgradeAndRollBack(t, upgrade);
  if ('variable' in hold) await site.holdLevel({ ...hold, level: hold.level + 1 }, present);
  else await site.kvctl(released, 'cluster', 'set', 'level=newest');
  await upgradeWithLateHold(t, upgrade, ordered?.withOneReleasedNode);
  await raiseLevel(t, upgrade);

  await checkPrograms(t, site, released, before);
  await ordered?.afterUpgrade();
  await checkSavedData(t, site, released);
  await checkReleaseIsRefused(t, cluster, upgrade, site.client);
}

/** Replaces all nodes at once, and checks everything that needs neither a mixed cluster nor a rollback. */
export async function upgradeAtOnce(t: Test, release: Release): Promise<void> {
  const [released, present] = [await releasedBuild(release), await presentBuild()];
  const site = await UpgradeSite.start(t, released);
  const { cluster } = site;
  await cluster.untilSettled();
  const ordered = release.version === '0.2' ? await orderedBucketChecks(t, cluster, released, present) : undefined;
  await ordered?.withReleasedManager();
  const before = await recordResponses(cluster, released);
  await site.replaceNodes(cluster.nodeIds, present);
  await site.untilLevel(present.level);
  await writeAtNewestLevel(t, site, released);
  await checkPrograms(t, site, released, before);
  await ordered?.afterUpgrade();
  // Release 0.1 has no locks.
  const checkLock = release.version === '0.1' ? undefined : await contendForLock(t, cluster, [released, present]);
  await checkLock?.();
  await checkSavedData(t, site, released);
  await checkReleaseIsRefused(t, cluster, { released, present }, site.client);
}
