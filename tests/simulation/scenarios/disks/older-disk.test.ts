/**
 * Goal: a node that starts from an older copy of its disk reports that, is rebuilt from its peers, and loses no
 * acknowledged write.
 * Method: simulated scenarios (`older-disk-scenarios.ts`). tests/long/simulation/disks/older-disk.test.ts has the rarer cases.
 */

import type { ExecutionContext } from 'ava';
import test from '#ava';
import { RollbackDetector } from '../../../../src/node/multiraft/replicas/rollback-detector.js';
import { setReadonly } from '../../../support/patching.js';
import { logLines } from '../../../support/wordings.js';
import type { SimNode } from '../../world/sim-node.js';
import {
  keyCount,
  olderDiskScenario,
  replicasOf,
  restart,
  rollbackBesideLaggingReplica,
  rollbacksFound,
  shard1,
  startAndRebuild,
  takeDiskImage,
  threeFoundersOf,
} from './older-disk-scenarios.js';

function ignoreLogMarks(t: ExecutionContext): void {
  const { onLogMarks } = RollbackDetector.prototype;
  RollbackDetector.prototype.onLogMarks = () => {};
  t.teardown(() => setReadonly(RollbackDetector.prototype, 'onLogMarks', onLogMarks));
}

for (const [part, pauseMs] of [
  ['disk', 0],
  ['disk', 8000],
  ['log', 0],
] as const) {
  test(
    `a leader's ${part} is rolled back in ${pauseMs === 0 ? 'busy' : 'quiet'} groups: all its replicas are rebuilt, once`,
    olderDiskScenario({}, async (t, s) => {
      const node = s.cluster.leaderOf(shard1) as SimNode;
      const old = replicasOf(node);
      const putBack = takeDiskImage(s, node, part);
      await s.fill(keyCount);
      await s.runFor(pauseMs);
      putBack();
      await startAndRebuild(s, node, old);
      t.is(s.logCount(logLines.olderDisk), 1);
      const rebuilt = replicasOf(node).toSorted();
      await restart(s, node);
      t.deepEqual([rollbacksFound(node), replicasOf(node).toSorted()], [0, rebuilt]);
      await s.expectFilled(t, keyCount);
    }),
  );
}

test(
  'an older disk is detected although every leader has changed, and again when the same copy returns',
  olderDiskScenario({}, async (t, s) => {
    const [n1, , node] = threeFoundersOf(s);
    const old = replicasOf(node);
    const putBack = takeDiskImage(s, node);
    for (const round of [1, 2]) {
      await s.fill(round * keyCount);
      putBack();
      n1.crash(false);
      n1.start();
      await s.runFor(3000);
      await startAndRebuild(s, node, old);
    }
    await s.expectFilled(t, 2 * keyCount);
  }),
);

test.serial(
  "without log marks, one shard's heartbeat invalidates the node's replicas of all shards",
  olderDiskScenario({}, async (t, s) => {
    ignoreLogMarks(t);
    const node = threeFoundersOf(s).find((each) =>
      s.map.shards.every(({ id }) => s.cluster.leaderOf(id) !== each),
    ) as SimNode;
    const old = replicasOf(node);
    const putBack = takeDiskImage(s, node);
    await s.put('one key', 'in one shard');
    await s.runFor(200);
    putBack();
    await startAndRebuild(s, node, old);
    t.is(s.logCount('and its log ends at'), 1);
  }),
);

test(
  'its vote does not elect a replica that lacks committed writes: the shard waits for the node that has them',
  olderDiskScenario({ shards: 1 }, (_, s) => rollbackBesideLaggingReplica(s)),
);

test.serial('without log marks that vote elects such a replica, and the checker detects it', async (t) => {
  ignoreLogMarks(t);
  const told = olderDiskScenario({ shards: 1 }, (_, s) => rollbackBesideLaggingReplica(s));
  await t.throwsAsync(told(t), { message: /^leader completeness/ });
});

test('two of three nodes from older copies elect no leader and keep running, also after a restart', async (t) => {
  const over = new Error('the shards wait for a forced recovery');
  const told = olderDiskScenario({}, async (_, s) => {
    const [n1, ...two] = threeFoundersOf(s);
    const copies = two.map((node) => takeDiskImage(s, node));
    await s.fill(keyCount);
    for (const putBack of copies) putBack();
    // The evidence of the rollback arrives after the two could have elected each other.
    s.cluster.network.distanceMs = (from) => (from === n1.id ? 600 : 0);
    for (const found of [1, 0]) {
      for (const node of two) node.start();
      await s.runFor(4000);
      t.deepEqual(two.map(rollbacksFound), [found, found]);
      t.deepEqual(two.flatMap(replicasOf), []);
      t.is(s.cluster.leaderOf(shard1), undefined);
      for (const node of two) node.crash(true);
    }
    t.is(replicasOf(n1).length, 3);
    throw over;
  });
  await t.throwsAsync(told(t), { is: over });
});
