/** Judges who subscribes to plain requests, by the network's subscriptions alone. */
import { Violation } from '../../checkers/raft-checks.js';
import type { SimEndpoint } from '../../world/network.js';
import { subjectPrefix } from '../node-services.js';
import type { SimSite } from '../site.js';

const checkIntervalMs = 50;
/** A node has noticed by then that its cover is gone, even with a slow clock. */
const maxNoReceiverMs = 3000;

/**
 * While a node serves, a put must find a subscriber, unless that node is cut off and takes no scans either. A standby may
 * be the only subscriber for a short time.
 */
export function checkReception({ world, network }: SimSite): void {
  const membersOf = (verb: string) => network.subscribersOf(`${subjectPrefix}.${verb}.any-bucket.key`);
  const noReceiverSinceMs = new Map<SimEndpoint, number>();
  const check = (): void => {
    world.schedule(checkIntervalMs, check);
    const members = membersOf('put');
    const hasReceiver = members.some(({ isStandby }) => !isStandby);
    const servingNodes = hasReceiver ? [] : network.subscribersOf('$SRV.PING').map(({ owner }) => owner);
    const runningNodes = servingNodes.filter(({ process }) => !process.isPaused);
    for (const node of noReceiverSinceMs.keys()) if (!runningNodes.includes(node)) noReceiverSinceMs.delete(node);
    for (const node of runningNodes) {
      const sinceMs = noReceiverSinceMs.get(node) ?? world.nowMs;
      noReceiverSinceMs.set(node, sinceMs);
      const hasNoPutSubscriber = members.length === 0 && membersOf('scan').some(({ owner }) => owner === node);
      if (world.nowMs - sinceMs > (hasNoPutSubscriber ? 0 : maxNoReceiverMs)) {
        throw new Violation(
          'reception',
          `${node.name} serves, but no node has received puts since ${Math.round(sinceMs)} ms`,
        );
      }
    }
  };
  check();
}
