/** The ports and settings with which a site's nodes start their services. */

import { pause, type Random } from '../../../src/base/index.js';
import { connectRequests, findCluster, Watcher } from '../../../src/client/api/index.js';
import type { MirrorKeeperParts } from '../../../src/client/mirror/index.js';
import type { OrderedReads } from '../../../src/node/watch/index.js';
import type { Life } from '../life.js';
import type { Network } from '../network.js';
import type { ServiceSettings } from '../node-services.js';
import { SimLeaf } from '../sim-leaf.js';
import type { SimNode } from '../sim-node.js';
import type { Site } from './site.js';

export const clusterName = 'sim';
export const subjectPrefix = 'kv';
export const jetstreamDomain = 'ringraft';
const timeoutMs = 2000;

const connectorTo =
  (network: Network, life: Life, random: Random): MirrorKeeperParts['connect'] =>
  async (_from, onFailing) => {
    const { clock } = life;
    const bus = network.connect(life.name, life);
    const { prefix } = await findCluster(bus, clock, timeoutMs, undefined).catch((error: unknown) => {
      void bus.close();
      throw error;
    });
    const keys = connectRequests(bus, { prefix, timeoutMs, clock, random });
    const watcher = new Watcher({ bus, clock, random, keys, onFailing, prefix: async () => prefix });
    return {
      read: (...args) => watcher.read(...args),
      readForSite: (...args) => watcher.readForSite(...args),
      describe: (...args) => watcher.describe(...args),
      async close() {
        watcher.close();
        await keys.close();
        await bus.close();
      },
    };
  };

/** Makes the listings of a node span several pages with writes in between, and notes when one has lost its pin. */
function observeListings(site: Site, life: Life, reads: OrderedReads): void {
  const { read } = reads;
  const observed: OrderedReads['read'] = async (bucket, selection, query, timeoutMs) => {
    const { after, retainedUpTo, pinnedAt } = query;
    const maxCount = site.hasSmallPages && after < retainedUpTo ? Math.min(query.maxCount, 3) : query.maxCount;
    if (maxCount < query.maxCount && after > 0) await pause(life.clock, 20);
    const page = await read(bucket, selection, { ...query, maxCount }, timeoutMs);
    if (pinnedAt !== undefined && maxCount > 0 && (page.node !== pinnedAt || page.head.revision !== retainedUpTo))
      site.pinLostMs = site.world.nowMs;
    return page;
  };
  Object.assign(reads, { read: observed });
}

export async function serve(site: Site, node: SimNode, settings?: ServiceSettings): Promise<void> {
  const { life, endpoint, services } = node;
  if (life === undefined || endpoint === undefined) return;
  const started = await services?.start({
    subjectPrefix,
    jetstreamDomain,
    jetstreamDefault: true,
    ownClient: { timeoutMs },
    watchCache: { recentBytes: site.recentBytes },
    connectLeaf: () => new SimLeaf(site.network, endpoint),
    ...(site.source && { connectRemote: connectorTo(site.source.network, life, site.world.fork()) }),
    ...settings,
  });
  if (started !== undefined) observeListings(site, life, started.watches.ordered);
  if (started !== undefined && site.cluster.nodes.includes(node)) site.onOrderedReads(life, started.watches.ordered);
}
