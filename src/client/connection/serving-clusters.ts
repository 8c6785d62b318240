/** Finds all clusters of one name that have a majority. A client hears only the manager that responds first. */
import { type Clock, pause } from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import { clusterIdOf, establishedMapIn, joiningParts, managerSubject, noClusterId } from '../../protocol/wire/index.js';

/** Returns the ids of the clusters whose managers respond within `waitMs`, sorted. */
export async function askManagers(bus: Bus, clock: Clock, cluster: string, waitMs: number): Promise<readonly string[]> {
  const ids = new Set<string>();
  const replyTo = bus.newInbox();
  const hear = ({ payload }: BusMessage): void => {
    const map = establishedMapIn(payload);
    if (map !== undefined) ids.add(clusterIdOf(map) ?? noClusterId);
  };
  const subscription = bus.subscribe('client', replyTo, joiningParts(hear));
  bus.publish('client', managerSubject(cluster), Buffer.from('{"op":"map"}'), { replyTo });
  await pause(clock, waitMs);
  subscription.unsubscribe();
  return [...ids].sort();
}
