/**
 * Goal: one snapshot is enough for a replica, however much is written meanwhile and however slow a disk is, and the log that its
 * leader keeps for it is bounded.
 * Method: simulated scenarios (`scenario.ts`) in which memory holds only a few entries.
 */

import test from '#ava';
import type { ShardId } from '../../../../src/base/index.js';
import { setReadonly } from '../../../support/patching.js';
import { scenario } from '../scenario.js';
import {
  counterOf,
  failedTransferCount,
  installedCount,
  restartFarBehind,
  smallLogLimits,
  snapshotScenarioOptions,
  untilCaughtUp,
  untilReleased,
  writeUntil,
  writeUntilRetained,
} from './snapshot-scenario.js';

test(
  'a voter catches up with one snapshot of each shard, within the memory limit, and the log is then released',
  scenario({ ...snapshotScenarioOptions, shards: 3 }, async (t, s) => {
    const node = await restartFarBehind(s);
    let heldBytes = 0;
    await writeUntil(s, 'it catches up', () => {
      const leaders = s.shardIds.map((shardId) => s.group(s.leaderOf(shardId) ?? node, shardId));
      heldBytes = Math.max(heldBytes, ...leaders.map(({ raft }) => raft.logDataBytes));
      return leaders.every(({ shardId, raft }) => s.group(node, shardId).raft.lastIndex === raft.lastIndex);
    });
    t.is(installedCount(s), 3);
    t.true(heldBytes <= smallLogLimits.restoringLogBytes, `${heldBytes} bytes`);
    for (const each of s.nodes) await untilReleased(s, each, 12);
    t.is(s.logCount('stopped keeping log entries for a replica'), 0);
  }),
);

test(
  'a disk that fills releases the log before it refuses writes',
  scenario(snapshotScenarioOptions, async (t, s) => {
    const node = await restartFarBehind(s);
    await writeUntilRetained(s);
    const leader = s.leader();
    const freeBytes = 1.9 * (leader.diskSpace?.reserveBytes ?? 0);
    setReadonly(leader.machine, 'space', { ...leader.machine.space, freeBytes });
    await s.until(() => counterOf(leader, 'catchUpLogBytes') === 0, 1000, 'the segments are removed');
    t.is(counterOf(leader, 'catchUpsAbandoned'), 1);
    await untilCaughtUp(s, node);
    t.deepEqual([failedTransferCount(s), installedCount(s)], [1, 1]);
  }),
);

test(
  'damage in a retained segment costs another snapshot, and nothing else',
  scenario(snapshotScenarioOptions, async (t, s) => {
    const node = await restartFarBehind(s);
    await writeUntilRetained(s);
    const { disk } = s.leader().machine;
    const retained = (await disk.list('/log')).findLast((name) => name.startsWith('spare-'));
    (await disk.open(`/log/${retained}`)).writeDurably([Buffer.from('damage')], 2000, () => {});
    await untilCaughtUp(s, node);
    t.is(s.logCount('a record has a wrong checksum'), 1);
    t.is(installedCount(s), 2);
  }),
);

for (const [load, intervalsMs, missed, maxMs] of [
  ['another shard', [7], 10, 2000],
  ['another shard and of its own', [13, 35], 100, 15_000],
] as const) {
  test(
    `a replica catches up while the writes of ${load} keep its engine busy`,
    scenario({ shards: 3, limits: { maxPendingWriteBytes: 300_000, retainedLogBytes: 20_000_000 } }, async (t, s) => {
      await s.runFor(2000);
      const [lagging, busy] = s.shardIds as [ShardId, ShardId];
      const [node, leader] = [s.leader(busy), s.leader(lagging)];
      const lag = (): number => s.group(leader, lagging).raft.lastIndex - s.group(node, lagging).raft.lastIndex;
      node.machine.faults.engineWriteMs = 200;
      let isWriting = true;
      for (const [writer, intervalMs] of intervalsMs.entries()) {
        const keys = Array.from({ length: 300 }, (_, at) => s.keyOf(writer === 0 ? busy : lagging, at));
        const write = (count: number): void => {
          s.client.put(keys[count % keys.length] as string, 'x'.repeat(5000)).catch(() => {});
          if (isWriting) s.world.schedule(intervalMs, () => write(count + 1));
        };
        write(0);
      }
      await s.runFor(1500);
      s.partition([node.id], [leader.id]);
      await s.fill(missed, 8000, 'missed', lagging);
      await s.runFor(50);
      t.true(lag() >= missed);
      s.healPartitions();
      await s.until(() => lag() === 0, maxMs, 'it catches up');
      isWriting = false;
    }),
  );
}
