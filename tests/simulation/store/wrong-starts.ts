/**
 * Processes that the operator starts by mistake. Each function returns false if its mistake cannot be made now.
 *
 * 1. A second process with a running node's name is refused, whether its disk is empty or a clone.
 * 2. The running node is not displaced: it keeps running, and its peers keep listening to it.
 * 3. A node that is started on another node's directory is refused, and changes nothing in it.
 */
import { isRingraftError } from '../../../src/base/index.js';
import { Violation } from '../checks.js';
import type { SimNode } from '../sim-node.js';
import type { Run } from './run.js';
import type { Site } from './site.js';

const maxRefusalMs = 5000;
/** A running node responds to its duplicate within this time. */
const contestMs = 1000;

async function expectRefusal({ world }: Site, node: SimNode, check: string): Promise<void> {
  node.mayExitWith = (error) => isRingraftError(error, 'LOCKED');
  node.start();
  for (const endMs = world.nowMs + maxRefusalMs; node.isUp; await world.sleep(5))
    if (node.isServing || world.nowMs > endMs) throw new Violation(check, `${node.name} is not refused`);
}

export async function startDuplicate(run: Run, site: Site, mistake: 'clone' | 'duplicate-name'): Promise<boolean> {
  const { cluster, world } = site;
  const node = world.pick(cluster.members);
  const { host } = node;
  // A node that is silent may be replaced.
  if (host === undefined || !site.isUndisturbed(world.nowMs, world.nowMs + contestMs)) return false;
  const duplicate = cluster.duplicate(node, mistake === 'clone' ? 'cloned' : 'empty');
  await world.sleep(world.pick([0, 200]));
  await expectRefusal(site, duplicate, 'duplicate');
  const { incarnation } = host.status;
  const misled = cluster.members.find((peer) => (peer.cluster?.detector.member(node.id)?.life ?? 0) > incarnation);
  if (node.host !== host || misled !== undefined)
    throw new Violation('duplicate', `${duplicate.name} has displaced ${node.id} at ${(misled ?? node).id}`);
  run.count(mistake);
  run.effects.noteForAll(mistake);
  return true;
}

export async function swapDirectories(run: Run, site: Site): Promise<boolean> {
  const { cluster, world } = site;
  const [one, other] = [world.pick(cluster.members), world.pick(cluster.members)];
  if (one === other || !one.isServing || !other.isServing) return false;
  for (const node of [one, other]) {
    node.isRetired = true;
    node.crash(false);
  }
  for (const swapped of [cluster.duplicate(one, other.machine), cluster.duplicate(other, one.machine)]) {
    const { checksum } = swapped.machine;
    await expectRefusal(site, swapped, 'swap');
    if (swapped.machine.checksum !== checksum)
      throw new Violation('swap', `${swapped.id} has changed another node's directory`);
  }
  for (const node of [one, other]) cluster.revive(node);
  run.count('swap');
  run.effects.noteForAll('swap');
  return true;
}
