/** Finds all clusters of one name that have a majority. A client hears only the manager that responds first. */
import { pause, systemClock } from '../../base/index.js';
import { type BusMessage, connectNats } from '../../protocol/transport/index.js';
import { clusterIdOf, establishedMapIn, joiningParts, managerSubject, noClusterId } from '../../protocol/wire/index.js';
import { type ConnectRequest, natsOptions } from './connect.js';

/** Returns the ids of the clusters whose managers respond within `waitMs`, sorted. */
export async function findServingClusters(request: ConnectRequest, waitMs: number): Promise<readonly string[]> {
  const bus = await connectNats(natsOptions(request), ['client']);
  try {
    const ids = new Set<string>();
    const replyTo = bus.newInbox();
    const hear = ({ payload }: BusMessage): void => {
      const map = establishedMapIn(payload);
      if (map !== undefined) ids.add(clusterIdOf(map) ?? noClusterId);
    };
    bus.subscribe('client', replyTo, joiningParts(hear));
    bus.publish('client', managerSubject(request.cluster), Buffer.from('{"op":"map"}'), { replyTo });
    await pause(systemClock, waitMs);
    return [...ids].sort();
  } finally {
    await bus.close();
  }
}
