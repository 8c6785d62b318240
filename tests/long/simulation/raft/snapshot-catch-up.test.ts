/**
 * Goal: moves, restarts, leader balancing and slow disks cost no second snapshot, and a dead or hung follower releases the log.
 * Method: simulated scenarios (`scenario.ts`) in which memory holds only a few entries.
 */
import test from '#ava';
import type { MapShard } from '../../../../src/protocol/wire/index.js';
import { clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import {
  counterOf,
  failedTransferCount,
  hasCaughtUp,
  holdInstallation,
  installedCount,
  logFileCount,
  longRunOptions,
  restartFarBehind,
  slowStaging,
  smallLogLimits,
  snapshotBytesPerSecond,
  snapshotScenarioOptions,
  untilCaughtUp,
  untilReleased,
  writeUntil,
  writeUntilRetained,
} from '../../../simulation/scenarios/raft/snapshot-scenario.js';
import { scenario } from '../../../simulation/scenarios/scenario.js';
import { logLines } from '../../../support/wordings.js';

test(
  'the learner of a move catches up with one snapshot',
  clusterScenario(
    { founders: 4, shards: 1, limits: smallLogLimits, management: { snapshotBytesPerSecond }, seeds: [1] },
    async (t, s) => {
      await s.start();
      await s.fill(10, 30_000);
      const shard = s.map.shards[0] as MapShard;
      const holders = shard.replicas.map(({ nodeId }) => nodeId);
      const to = s.map.nodes.find(({ id }) => !holders.includes(id))?.id as string;
      s.cluster.wasShardMoved = true;
      s.sendCommand({ op: 'move', shard: shard.id, from: holders[0] as string, to });
      const count = (text: string): number =>
        s.traceLines.filter((line) => line.includes(`${text} {"shardId":${shard.id},`)).length;
      for (let n = 0; n < 200 && count(logLines.replicaPromoted) === 0; n++) {
        await s.put('a', `${n}`.padEnd(3277, 'x'));
        await s.runFor(100);
      }
      t.deepEqual([count(logLines.snapshotInstalled), count(logLines.replicaPromoted)], [1, 1]);
    },
  ),
);

test(
  'a follower that restarts after its installation resumes behind the snapshot',
  scenario(snapshotScenarioOptions, async (t, s) => {
    const node = await restartFarBehind(s);
    s.whenLogged(logLines.snapshotInstalled, () => {
      node.crash(true);
      s.world.schedule(2000, () => node.start());
    });
    await writeUntil(s, 'it catches up', () => hasCaughtUp(s, node));
    t.is(installedCount(s), 1);
  }),
);

test(
  'the log is kept if only the last response of a transfer is lost',
  scenario(snapshotScenarioOptions, async (t, s) => {
    const node = await restartFarBehind(s);
    let last: string | undefined;
    s.traffic.dropMatching(({ message: { headers, payload } }) => {
      if (headers?.['Snap-Kind'] === 'end') last = headers['Snap-Seq'];
      return headers !== undefined && payload.toString() === `{"ack":${last}}`;
    });
    await writeUntil(s, 'it catches up', () => hasCaughtUp(s, node));
    t.deepEqual([installedCount(s), failedTransferCount(s)], [1, 1]);
  }),
);

test(
  'a shard returns to its preferred leader only after the receiver of a snapshot has caught up',
  scenario(snapshotScenarioOptions, async (t, s) => {
    const preferred = s.leader();
    const node = await restartFarBehind(s);
    const resume = holdInstallation(node);
    preferred.crash(true);
    await s.until(() => s.groupOf(node, s.shard)?.isInstallingSnapshot === true, 20_000, 'the installation begins');
    preferred.start();
    s.world.schedule(4000, resume);
    await writeUntil(s, 'it catches up', () => s.leaderOf(s.shard) === preferred && hasCaughtUp(s, node));
    t.is(installedCount(s), 1);
  }),
);

test(
  'a follower with a slow engine takes the log no faster than it stores it, and stays below the limit that refuses writes',
  scenario(
    { ...snapshotScenarioOptions, limits: { ...smallLogLimits, maxPendingWriteBytes: 300_000 } },
    async (t, s) => {
      const node = await restartFarBehind(s);
      const resume = holdInstallation(node);
      await s.runFor(1000);
      await s.fill(100, 10_000, 'later');
      node.machine.faults.engineWriteMs = 200;
      resume();
      let pendingBytes = 0;
      const isDone = (): boolean => {
        pendingBytes = Math.max(pendingBytes, node.store?.pendingWriteBytes ?? 0);
        return hasCaughtUp(s, node);
      };
      await s.until(isDone, 60_000, 'it catches up');
      t.is(installedCount(s), 1);
      t.true(pendingBytes < 300_000, `${pendingBytes} bytes`);
    },
  ),
);

test(
  'a follower that dies releases the log',
  scenario(snapshotScenarioOptions, async (t, s) => {
    const node = await restartFarBehind(s);
    holdInstallation(node);
    await writeUntilRetained(s, 300_000);
    const files = await logFileCount(s.leader());
    node.crash(true);
    await untilReleased(s, s.leader(), 32);
    t.is(s.logCount(`${node.id} has been silent for 30 s`), 1);
    t.true((await logFileCount(s.leader())) <= files - 9);
  }),
);

test(
  'an installation keeps the log for as long as it advances, and releases it when it hangs',
  scenario(longRunOptions, async (t, s) => {
    const node = await restartFarBehind(s);
    node.machine.faults.engineWriteMs = 30_000;
    await writeUntilRetained(s);
    await s.runFor(45_000);
    t.true(s.group(node, s.shard).isInstallingSnapshot);
    node.machine.faults.engineWriteMs = 400_000;
    await s.runFor(275_000);
    t.is(counterOf(s.leader(), 'catchUps'), 1);
    await untilReleased(s, s.leader(), 100);
    t.is(s.logCount('the replica has made no progress for 300 s'), 1);
    node.crash(true);
  }),
);

test(
  'a follower that advances more slowly than the writers releases the log',
  scenario(longRunOptions, async (t, s) => {
    const node = await restartFarBehind(s);
    let passedMs = 0;
    s.traffic.dropMatching(({ lane, message }) => {
      if (lane !== 'raft' || !message.subject.includes(node.id) || message.payload.length < 10_000) return false;
      if (s.world.nowMs - passedMs < 20_000) return true;
      passedMs = s.world.nowMs;
      return false;
    });
    for (let count = 0; count < 110; count++) {
      await s.fill(1, 30_000, `${count}`);
      await s.runFor(3000);
    }
    t.is(s.logCount('the replica stores entries more slowly than clients write them'), 1);
  }),
);

test(
  'a receiver that hangs leaves a sending slot for other nodes',
  scenario({ ...snapshotScenarioOptions, shards: 8 }, async (t, s) => {
    slowStaging(s.follower(), { create: 3000 });
    const node = await restartFarBehind(s);
    await s.runFor(2000);
    t.is(Math.max(...s.nodes.map(({ host }) => host?.status.sendingSnapshots?.length ?? 0)), 3);
    await s.until(() => s.shardIds.every((id) => s.group(node, id).raft.appliedIndex > 10), 120_000, 'it catches up');
  }),
);

for (const [what, delaysMs] of Object.entries({
  'needs 12 s to create a file': { create: 12_000 },
  'needs 3 s for each chunk': { append: 3000 },
  'needs 130 s to sync a file': { finish: 130_000 },
})) {
  test(
    `a receiver that ${what} gets one transfer, and few bytes twice`,
    scenario(longRunOptions, async (t, s) => {
      slowStaging(s.follower(), delaysMs);
      await untilCaughtUp(s, await restartFarBehind(s), 150_000);
      t.deepEqual([installedCount(s), failedTransferCount(s)], [1, 0]);
      const sentBytes = counterOf(s.leader(), 'snapshotBytesSent');
      t.true(sentBytes < 3 * 300_000, `${sentBytes} bytes`);
    }),
  );
}
