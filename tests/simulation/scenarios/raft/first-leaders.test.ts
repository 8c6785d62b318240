/**
 * Goal: when all nodes start together, each shard elects its preferred leader at once, and no leadership transfer is
 * needed. A node that returns later gets its shards back without disturbing them.
 * Method: simulated scenarios (`scenario.ts`) with twelve shards on three nodes.
 */
import test from '#ava';
import { logLines } from '../../../support/wordings.js';
import { type Scenario, scenario } from '../scenario.js';

const shards = 12;
/** Half an election timeout. */
const yieldedMs = 500;

const areAllLed = (s: Scenario): boolean => s.shardIds.every((shardId) => s.leaderOf(shardId) !== undefined);

test(
  'all nodes start at once: the first leader of every shard is its preferred leader',
  scenario({ shards }, async (t, s) => {
    // `begin` waited for the preferred leaders, so any further election was wasted.
    t.is(s.checks.electionCount, shards);
    t.is(s.logCount(logLines.preferredLeaderTransfer), 0);
    for (const node of s.nodes) node.crash(true);
    await s.runFor(500);
    for (const node of s.nodes) node.start();
    await s.until(() => areAllLed(s), 5000, 'all shards are led');
    await s.runFor(3000);
    t.is(s.checks.electionCount, 2 * shards);
    t.is(s.logCount(logLines.preferredLeaderTransfer), 0);
  }),
);

test(
  'all nodes but one start: the others lead its shards soon after its head start ends',
  scenario({ shards }, async (t, s) => {
    const [missing, ...others] = s.nodes;
    for (const node of s.nodes) node.crash(true);
    await s.runFor(500);
    for (const node of others) node.start();
    const ledMs = await s.until(() => areAllLed(s), 5000, 'all shards are led');
    t.true(ledMs >= yieldedMs && ledMs <= yieldedMs + 500, `after ${ledMs} ms`);
    t.true(s.shardIds.every((shardId) => s.leaderOf(shardId) !== missing));
  }),
);

test(
  'a restarted node deposes no leader, and gets its shards back one by one',
  scenario({ shards }, async (t, s) => {
    const [node] = s.nodes;
    if (node === undefined) throw new Error('there are nodes');
    node.crash(true);
    await s.until(() => areAllLed(s), 5000, 'all shards are led');
    const before = s.checks.electionCount;
    node.start();
    const isHome = (): boolean => s.map.shards.every(({ id, replicas }) => s.leaderOf(id)?.id === replicas[0]?.nodeId);
    await s.until(isHome, 10_000, 'every shard is led where it should be');
    const moved = s.map.shards.filter(({ replicas }) => replicas[0]?.nodeId === node.id).length;
    t.is(s.checks.electionCount - before, moved);
    t.is(s.logCount(logLines.preferredLeaderTransfer), moved);
  }),
);

test(
  'a leader finishes the snapshot that it is sending before it returns the shard to the preferred node',
  scenario({ limits: { retainedLogBytes: 0, trimEveryBytes: 2000 }, segmentBytes: 64 * 1024 }, async (t, s) => {
    const [preferred, lagging] = [s.leader(), s.follower()];
    lagging.crash(true);
    await s.fill(10, 30_000);
    await s.runFor(1000);
    preferred.crash(true);
    lagging.start();
    await s.until(() => lagging.isServing, 5000, 'the lagging node serves');
    const map = { ...s.map, epoch: 2, settings: { ...s.map.settings, snapshotBytesPerSecond: 16_384 } };
    for (const node of s.nodes) node.process?.run(() => node.host?.adoptMap(map));
    const isSending = (): boolean => s.nodes.some((node) => (node.host?.status.sendingSnapshots?.[0]?.bytes ?? 0) > 0);
    await s.until(isSending, 10_000, 'a snapshot is being sent');
    preferred.start();
    await s.until(() => s.leaderOf(s.shard) === preferred, 60_000, 'the preferred node leads');
    t.is(s.logCount(logLines.snapshotSent), 1);
    await s.runFor(2000);
    t.is(s.logCount(logLines.snapshotTransferFailed), 0);
  }),
);
