/**
 * Processes that the operator starts by mistake. Each function returns false if its mistake cannot be made now.
 *
 * 1. A second process with a running node's name is refused, whether its disk is empty or a clone.
 * 2. The running node is not displaced: it keeps running, and its peers keep listening to it.
 * 3. A node that is started on another node's directory is refused, and changes nothing in it.
 */
import { isRingraftError } from '../../../../src/base/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimNode } from '../../world/sim-node.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';

const maxRefusalMs = 5000;
/** A running node responds to its duplicate within this time. */
const duplicateDetectionMs = 1000;

async function expectRefusal({ world }: SimSite, node: SimNode, check: string): Promise<void> {
  node.mayExitWith = (error) => isRingraftError(error, 'LOCKED');
  node.start();
  for (const endMs = world.nowMs + maxRefusalMs; node.isUp; await world.sleep(5))
    if (node.isServing || world.nowMs > endMs) throw new Violation(check, `${node.name} is not refused`);
}

export async function startDuplicate(
  run: StoreRun,
  site: SimSite,
  mistake: 'clone' | 'duplicate-name',
): Promise<boolean> {
  const { cluster, world } = site;
  const node = world.pick(cluster.members);
  const { host } = node;
  // A node that is silent may be replaced.
  if (host === undefined || !site.isUndisturbed(world.nowMs, world.nowMs + duplicateDetectionMs)) return false;
  const duplicate = cluster.addDuplicate(node, mistake === 'clone' ? 'cloned' : 'empty');
  await world.sleep(world.pick([0, 200]));
  await expectRefusal(site, duplicate, 'duplicate');
  const { incarnation } = host.status;
  const misledPeer = cluster.members.find(
    (peer) => (peer.cluster?.failureDetector.member(node.id)?.incarnation ?? 0) > incarnation,
  );
  if (node.host !== host || misledPeer !== undefined)
    throw new Violation('duplicate', `${duplicate.name} has displaced ${node.id} at ${(misledPeer ?? node).id}`);
  run.countMistake(mistake);
  run.effects.recordClusterWide(mistake);
  return true;
}

export async function swapDirectories(run: StoreRun, site: SimSite): Promise<boolean> {
  const { cluster, world } = site;
  const [firstNode, secondNode] = [world.pick(cluster.members), world.pick(cluster.members)];
  if (firstNode === secondNode || !firstNode.isServing || !secondNode.isServing) return false;
  for (const node of [firstNode, secondNode]) {
    node.isRetired = true;
    node.crash(false);
  }
  for (const swappedNode of [
    cluster.addDuplicate(firstNode, secondNode.machine),
    cluster.addDuplicate(secondNode, firstNode.machine),
  ]) {
    const { checksum } = swappedNode.machine;
    await expectRefusal(site, swappedNode, 'swap');
    if (swappedNode.machine.checksum !== checksum)
      throw new Violation('swap', `${swappedNode.id} has changed another node's directory`);
  }
  for (const node of [firstNode, secondNode]) cluster.revive(node);
  run.countMistake('swap');
  run.effects.recordClusterWide('swap');
  return true;
}
