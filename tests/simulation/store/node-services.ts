/** The ports and settings with which a site's nodes start their services. */

import { pause, type Random } from '../../../src/base/index.js';
import { connectRequests, findCluster, WatchClient } from '../../../src/client/api/index.js';
import type { MirrorSupervisorDeps } from '../../../src/kvd/mirror/index.js';
import type { OrderedReads } from '../../../src/node/watch/index.js';
import { setReadonly } from '../../support/patching.js';
import type { Network } from '../world/network.js';
import type { ServiceSettings } from '../world/node-services.js';
import { SharedLeaf } from '../world/servers/shared-leaf.js';
import { SharedEndpoint } from '../world/servers/shared-network.js';
import { SimLeaf } from '../world/sim-leaf.js';
import type { SimNode } from '../world/sim-node.js';
import type { SimProcess } from '../world/sim-process.js';
import type { SimSite } from './site.js';

export const clusterName = 'sim';
export const subjectPrefix = 'kv';
export const jetstreamDomain = 'ringraft';
const timeoutMs = 2000;

const connectorTo =
  (network: Network, process: SimProcess, random: Random): MirrorSupervisorDeps['connect'] =>
  async (_from, onFailing) => {
    const { clock } = process;
    const bus = network.connect(process.name, process);
    const { prefix } = await findCluster(bus, clock, timeoutMs, undefined).catch((error: unknown) => {
      void bus.close();
      throw error;
    });
    const keyClient = connectRequests(bus, { prefix, timeoutMs, clock, random });
    const watcher = new WatchClient({ bus, clock, random, keyClient, onFailing, prefix: async () => prefix });
    return {
      openReader: (...args) => watcher.openReader(...args),
      openSiteReader: (...args) => watcher.openSiteReader(...args),
      describe: (...args) => watcher.describe(...args),
      async close() {
        watcher.close();
        await keyClient.close();
        await bus.close();
      },
    };
  };

/** Makes the listings of a node span several pages with writes in between, and notes when one has lost its pin. */
function observeListings(site: SimSite, process: SimProcess, reads: OrderedReads): void {
  const { read } = reads;
  const observedRead: OrderedReads['read'] = async (bucket, selection, query, timeoutMs) => {
    const { after, retainedUpTo, pinnedAt } = query;
    const maxCount = site.hasSmallPages && after < retainedUpTo ? Math.min(query.maxCount, 3) : query.maxCount;
    if (maxCount < query.maxCount && after > 0) await pause(process.clock, 20);
    const page = await read(bucket, selection, { ...query, maxCount }, timeoutMs);
    if (pinnedAt !== undefined && maxCount > 0 && (page.node !== pinnedAt || page.head.revision !== retainedUpTo))
      site.pinLostAtMs = site.world.nowMs;
    return page;
  };
  setReadonly(reads, 'read', observedRead);
}

export async function startSiteServices(site: SimSite, node: SimNode, settings?: ServiceSettings): Promise<void> {
  const { process, endpoint, services } = node;
  if (process === undefined || endpoint === undefined) return;
  const started = await services?.start({
    subjectPrefix,
    jetstreamDomain,
    jetstreamDefault: true,
    ownClient: { timeoutMs },
    watchCache: { recentBytes: site.recentBytes },
    connectLeaf: () =>
      endpoint instanceof SharedEndpoint ? new SharedLeaf(endpoint) : new SimLeaf(site.network, endpoint),
    ...(site.source && { connectRemote: connectorTo(site.source.network, process, site.world.fork()) }),
    ...settings,
  });
  if (started !== undefined) observeListings(site, process, started.watches.ordered);
  if (started !== undefined && site.cluster.nodes.includes(node)) site.onOrderedReads(process, started.watches.ordered);
}
