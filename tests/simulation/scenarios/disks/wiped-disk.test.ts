/**
 * Goal: a node that returns with an empty disk is rebuilt and reports no older copy, whatever its wall clock says.
 * Method: simulated scenarios. A new directory takes its incarnation number and its log mark from the clock, so its peers
 * may remember higher ones. The simulation fails if a node logs that its disk is an older copy.
 */
import test from '#ava';
import { StartFence } from '../../../../src/node/cluster/start-fence.js';
import { RollbackDetector } from '../../../../src/node/multiraft/replicas/rollback-detector.js';
import { undoable } from '../../../support/patching.js';
import { logLines } from '../../../support/wordings.js';
import type { ClusterScenario } from '../cluster-scenario.js';
import {
  keyCount,
  olderDiskScenario,
  replicasOf,
  restart,
  rollbacksFound,
  threeFoundersOf,
} from './older-disk-scenarios.js';

async function wipeAndSetClockBack(s: ClusterScenario) {
  const [, , node] = threeFoundersOf(s);
  await s.fill(keyCount);
  const lastIncarnation = node.host?.status.incarnation as number;
  node.crash(true);
  node.wipe();
  await s.runFor(3000);
  node.clockFault.wallOffsetMs = -3_600_000;
  return { node, lastIncarnation };
}

test(
  'a wiped node whose clock is behind its last start continues above that incarnation',
  olderDiskScenario({ seeds: [1, 2, 3] }, async (t, s) => {
    const { node, lastIncarnation } = await wipeAndSetClockBack(s);
    node.start();
    await s.untilSettled('it is rebuilt', 60_000, () => node.isServing);
    t.deepEqual([node.host?.status.incarnation, rollbacksFound(node)], [lastIncarnation + 1, 0]);
    await s.expectFilled(t, keyCount);
  }),
);

test.serial(
  'empty replicas that it creates before it hears from a peer are replaced without an alarm',
  olderDiskScenario({ seeds: [1, 2, 3] }, async (t, s) => {
    const { node } = await wipeAndSetClockBack(s);
    const undo = undoable([RollbackDetector, StartFence], () => {
      // The peers would hold its requests for replicas until they have confirmed its start.
      StartFence.prototype.receive = (message, handler) =>
        handler(message.replyTo?.endsWith('.None') ? { ...message, replyTo: undefined } : message);
      RollbackDetector.prototype.onHigherIncarnation = () => {};
    });
    t.teardown(undo);
    node.start();
    await s.until(() => replicasOf(node).length === 3, 10_000, 'it has created its replicas');
    const emptyReplicas = replicasOf(node);
    undo();
    await s.untilSettled('it is rebuilt', 60_000, () => node.isServing);
    const rebuilt = replicasOf(node).toSorted();
    // The disk could also be a copy that was taken before these replicas voted.
    t.false(rebuilt.some((replica) => emptyReplicas.includes(replica)));
    t.deepEqual([rollbacksFound(node), s.logCount(logLines.replicaUnusable)], [0, 0]);
    await restart(s, node);
    t.deepEqual(replicasOf(node).toSorted(), rebuilt);
    await s.expectFilled(t, keyCount);
  }),
);
