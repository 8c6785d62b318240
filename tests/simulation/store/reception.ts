/** Judges who subscribes to plain requests, by the network's subscriptions alone. */
import { Violation } from '../checks.js';
import type { Endpoint } from '../network.js';
import { subjectPrefix } from './node-services.js';
import type { Site } from './site.js';

const lookEveryMs = 50;
/** A node has noticed by then that its cover is gone, even with a slow clock. */
const maxUncoveredMs = 3000;

/**
 * While a node serves, a put must find a subscriber, unless that node is cut off and takes no scans either. A standby may
 * be the only subscriber for a short time.
 */
export function judgeReception({ world, network }: Site): void {
  const membersOf = (verb: string) => network.subscribersOf(`${subjectPrefix}.${verb}.any-bucket.key`);
  const uncoveredSinceMs = new Map<Endpoint, number>();
  const look = (): void => {
    world.at(lookEveryMs, look);
    const members = membersOf('put');
    const isCovered = members.some(({ isStandby }) => !isStandby);
    const serving = isCovered ? [] : network.subscribersOf('$SRV.PING').map(({ owner }) => owner);
    const awake = serving.filter(({ life }) => !life.isPaused);
    for (const node of uncoveredSinceMs.keys()) if (!awake.includes(node)) uncoveredSinceMs.delete(node);
    for (const node of awake) {
      const sinceMs = uncoveredSinceMs.get(node) ?? world.nowMs;
      uncoveredSinceMs.set(node, sinceMs);
      const isBare = members.length === 0 && membersOf('scan').some(({ owner }) => owner === node);
      if (world.nowMs - sinceMs > (isBare ? 0 : maxUncoveredMs)) {
        throw new Violation(
          'reception',
          `${node.name} serves, but no node has received puts since ${Math.round(sinceMs)} ms`,
        );
      }
    }
  };
  look();
}
