/**
 * Goal: a second process with a running node's name is refused and displaces nothing. If it has taken the name of a
 * silent node, that node exits when it returns.
 * Method: simulated clusters with a second machine for one node id, under the checks of `cluster-scenario.ts`.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { isSupersededError } from '../../../../src/node/cluster/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { keyCount, olderDiskScenario, replicasOf, restart, threeFoundersOf } from '../disks/older-disk-scenarios.js';

const isRefusal = (error: unknown): boolean => isRingraftError(error, 'LOCKED');
const stateOf = (node: SimNode) => [node.host?.status.incarnation, replicasOf(node)];

function start(node: SimNode): void {
  node.isRetired = false;
  node.start();
}

async function refusalOf(s: ClusterScenario, node: SimNode): Promise<string> {
  node.mayExitWith = isRefusal;
  start(node);
  await s.until(() => !node.isUp || node.isServing, 10_000, `${node.name} is refused`);
  return node.exitReason ?? 'it serves';
}

function separate({ cluster }: ClusterScenario, one: SimNode, other: SimNode): void {
  cluster.network.cutLink(one.name, other.name, 0);
  cluster.network.cutLink(other.name, one.name, 0);
}

/** Tells the checkers that the node's name legitimately passes to the other machine. */
function expectTakeover({ cluster }: ClusterScenario, node: SimNode, successor: SimNode): void {
  cluster.replaceWith(successor);
  cluster.clusterChecks.rolledBackNodes.add(node.id);
  for (const each of [node, ...cluster.nodes]) each.expectsOlderDisks = true;
  node.mayExitWith = isSupersededError;
}

for (const [what, options, id] of [
  ['a founding node', {}, 'n1'],
  ['a node that joined', { founders: 1, spares: 1, replication: 1 }, 'n2'],
  ['the only node', { founders: 1, replication: 1 }, 'n1'],
] as const) {
  test(
    `an empty disk, a clone and an older copy are refused beside ${what}`,
    olderDiskScenario(options, async (t, s) => {
      const node = s.node(id);
      node.start();
      await s.untilSettled(`${id} is a member`, 20_000, () => node.isServing);
      const older = s.cluster.addDuplicate(node, 'cloned');
      await s.fill(keyCount);
      const before = [s.map.epoch, stateOf(node)];
      const empty = s.cluster.addDuplicate(node, 'empty');
      t.regex(
        await refusalOf(s, empty),
        new RegExp(`^node ${id} of cluster sim is already running as process 1 on ${id}\\. Stop`),
      );
      t.is(empty.lastMap, undefined);
      for (const copy of [older, s.cluster.addDuplicate(node, 'cloned')])
        t.regex(await refusalOf(s, copy), /is a copy of the other/);
      await s.runFor(300);
      t.deepEqual([s.map.epoch, stateOf(node)], before);
    }),
  );
}

for (const founders of [1, 3]) {
  test(
    `of two processes that bootstrap a cluster of ${founders} under one name, one goes on`,
    clusterScenario({ founders, replication: founders, shards: 1 }, async (t, s) => {
      const pair = [s.node('n1'), s.cluster.addDuplicate(s.node('n1'), 'empty')] as const;
      for (const node of pair) node.mayExitWith = isRefusal;
      for (const node of [...s.cluster.founders, ...pair]) node.start();
      await s.until(() => pair.some(({ isServing }) => isServing), 5000, 'one of them starts');
      await s.until(() => pair.some(({ isUp }) => !isUp), 1000, 'one of them is refused');
      if (pair[1].isUp) s.cluster.replaceWith(pair[1]);
      await s.start();
      t.is(pair.filter(({ isUp }) => isUp).length, 1);
    }),
  );
}

for (const [silence, disk] of [
  ['paused', 'empty'],
  ['cut off', 'cloned'],
] as const) {
  test(
    `a node that was ${silence} while a process on its ${disk} disk took over exits, and is refused from then on`,
    olderDiskScenario({}, async (t, s) => {
      const [node] = threeFoundersOf(s);
      const successor = s.cluster.addDuplicate(node, disk);
      await s.fill(keyCount);
      await s.runFor(1000);
      if (silence === 'paused') node.process?.pause();
      else s.isolate([node.name], 0);
      expectTakeover(s, node, successor);
      successor.start();
      await s.untilSettled('the successor is rebuilt', 30_000, () => successor.isServing);
      await s.put('later', 'after the takeover');
      const before = stateOf(successor);
      s.healPartitions();
      // From here on the two learn of each other only through their peers.
      separate(s, node, successor);
      node.process?.resume();
      await s.until(() => !node.isUp, 300, 'the superseded node exits');
      t.regex(node.exitReason ?? '', /^node n1 has been superseded/);
      t.regex(await refusalOf(s, node), /already running as process 1 on n1-2/);
      t.deepEqual(stateOf(successor), before);
    }),
  );
}

test(
  'a node exits although its successor has gone again, and takes part after a restart',
  olderDiskScenario({}, async (t, s) => {
    const [node] = threeFoundersOf(s);
    const successor = s.cluster.addDuplicate(node, 'empty');
    await s.runFor(1000);
    s.isolate([node.name], 0);
    expectTakeover(s, node, successor);
    successor.start();
    await s.untilSettled('the successor is rebuilt', 30_000, () => successor.isServing);
    await s.fill(keyCount);
    successor.crash(true);
    s.healPartitions();
    await s.until(() => !node.isUp, 300, 'the superseded node exits');
    s.cluster.replaceWith(node);
    start(node);
    await s.untilSettled('the old directory is rebuilt');
    s.node('n2').crash(false);
    await s.expectFilled(t, keyCount);
  }),
);

test(
  'a decommissioned node keeps running until a new node joins under its name',
  olderDiskScenario({ founders: 1, spares: 1, replication: 1 }, async (t, s) => {
    const node = s.node('n2');
    node.start();
    await s.untilSettled('n2 is a member', 20_000, () => node.isServing);
    await s.manage({ op: 'drain', node: node.id });
    await s.untilSettled('n2 is drained');
    await s.manage({ op: 'decommission', node: node.id });
    await s.runFor(2000);
    t.true(node.isUp);
    const successor = s.cluster.addDuplicate(node, 'empty');
    expectTakeover(s, node, successor);
    successor.start();
    await s.until(() => successor.isServing && !node.isUp, 10_000, 'the new node has the name');
  }),
);

test(
  'a node that was decommissioned while cut off learns of it, although no peer gossips with it',
  olderDiskScenario({ founders: 4, shards: 1 }, async (t, s) => {
    const node = s.node('n4');
    await s.manage({ op: 'drain', node: node.id });
    await s.untilSettled('n4 is drained');
    s.isolate([node.name], 0);
    await s.manage({ op: 'decommission', node: node.id, force: true });
    await s.runFor(1000);
    s.healPartitions();
    await s.until(() => node.host?.localMap.current.nodes.length === 3, 30_000, 'n4 has the map without it');
    t.is(s.logCount('this node has been removed from the cluster'), 1);
  }),
);

for (const isDown of [true, false]) {
  test(
    `a joined node that is decommissioned ${isDown ? 'while down joins again' : 'right after a restart stays out'}`,
    olderDiskScenario({ founders: 1, spares: 1, replication: 1 }, async (t, s) => {
      const node = s.node('n2');
      node.start();
      await s.untilSettled('n2 is a member', 20_000, () => node.isServing);
      await s.manage({ op: 'drain', node: node.id });
      await s.untilSettled('n2 is drained');
      await s.runFor(300);
      await restart(s, node);
      await s.runFor(300);
      if (isDown) node.crash(false);
      await s.manage({ op: 'decommission', node: node.id });
      node.start();
      await s.runFor(2000);
      t.is(s.map.nodes.length, isDown ? 2 : 1);
    }),
  );
}
