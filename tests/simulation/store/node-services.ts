/**
 * The services that a node runs beside its shards, assembled as in `serve.ts`: its own client, watches, the NATS API
 * and mirrors.
 */
import type { Random } from '../../../src/base/index.js';
import { connectRequests, findCluster, Watcher } from '../../../src/client/api/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { MirrorKeeper, type MirrorKeeperParts, OtherSites } from '../../../src/client/mirror/index.js';
import { startService } from '../../../src/node/api/index.js';
import {
  greatestRevision,
  joinedTokens,
  rewoundToken,
  Watches,
  withoutLineage,
} from '../../../src/node/watch/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import type { Life } from '../life.js';
import type { Network } from '../network.js';
import type { SimNode } from '../sim-node.js';
import type { Site } from './site.js';

export const clusterName = 'sim';
export const subjectPrefix = 'kv';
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

export async function startServices(site: Site, node: SimNode): Promise<void> {
  const { id: nodeId, life, endpoint: bus, host } = node;
  if (life === undefined || bus === undefined || host === undefined) return;
  const { clock } = life;
  const random = site.world.fork();
  const cluster = clusterName;
  const client = await connectClient(bus, { cluster, clock, random, timeoutMs, door: host.door }).catch(
    () => undefined,
  );
  if (client === undefined) {
    clock.after(50, () => void startServices(site, node));
    return;
  }
  const map = (): ClusterMap => host.maps.current;
  host.transactionClient = client.homeDoor;
  const watches = new Watches({
    ...{ bus, clock, cluster, nodeId, client, recentBytes: site.recentBytes },
    ...{ own: host.changes, map: host.homes, copies: host.watchedCopies },
    otherSites: new OtherSites({ clock: host.clusterClock, client }),
  });
  host.onBuckets = () => watches.onMap();
  site.onOrderedReads(life, watches.ordered);
  const named = { prefix: subjectPrefix, cluster, version: 'simulated', nodeId };
  startService(bus, client, { ...named, clock: host.clusterClock, watches, map });
  if (site.source === undefined) return;
  const log = (fields: Readonly<Record<string, unknown>>, message: string): void => site.trace(nodeId, message, fields);
  host.mirrors = new MirrorKeeper({
    ...{
      clock,
      clusterClock: host.clusterClock,
      random,
      nodeId,
      client,
      tokens: { joined: joinedTokens, greatestRevision, withoutLineage, rewound: rewoundToken },
      ordered: watches.ordered,
    },
    logger: { debug: log, info: log, warn: log, error: log },
    connect: connectorTo(site.source.network, life, random),
    map,
    leadsAt: (position) => host.homes.leaderOf(host.homes.shardAt(position)) === nodeId,
    sites: { settled: async () => undefined, hasSeen: () => false, forget: () => {} },
  });
}
