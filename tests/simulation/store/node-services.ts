/** The ports and settings with which a site's nodes start their services. */

import type { Random } from '../../../src/base/index.js';
import { connectRequests, findCluster, Watcher } from '../../../src/client/api/index.js';
import type { MirrorKeeperParts } from '../../../src/client/mirror/index.js';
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

export async function serve(site: Site, node: SimNode, settings?: ServiceSettings): Promise<void> {
  const { life, endpoint, services } = node;
  if (life === undefined || endpoint === undefined) return;
  const started = await services?.start({
    ...{ subjectPrefix, jetstreamDomain, jetstreamDefault: true },
    ownClient: { timeoutMs },
    watchCache: { recentBytes: site.recentBytes },
    connectLeaf: () => new SimLeaf(site.network, endpoint),
    ...(site.source && { connectRemote: connectorTo(site.source.network, life, site.world.fork()) }),
    ...settings,
  });
  if (started !== undefined && site.cluster.nodes.includes(node)) site.onOrderedReads(life, started.watches.ordered);
}
