/**
 * The placement that `kvctl ring` shows: that of the running cluster, or the one that a configuration gives a new
 * cluster.
 */

import { counted } from '../../../base/text/index.js';
import { hostOf, initHash, regionsOf } from '../../../protocol/ring/index.js';
import { type Layout, layoutOfConfig, layoutOfMap } from '../../ring-view/index.js';
import type { Context } from '../frame/context.js';

export async function readLayout(context: Context, isOffline: boolean): Promise<Layout> {
  await initHash();
  if (isOffline) return layoutOfConfig(context.requireConfig());
  const client = await context.connect();
  const { map } = await client.map(context.timeoutMs);
  return layoutOfMap(map);
}

/** Returns a line such as `cluster demo: 16 shards of 3 replicas on 3 nodes in 3 zones`. */
export function describe({ cluster, source, replication, nodes, shards }: Layout): string {
  const regions = regionsOf(nodes).length;
  const zones = new Set(nodes.map(({ zone, region }) => (regions === 0 ? zone : `${region} ${zone}`))).size;
  const hosts = new Set(nodes.map(hostOf)).size;
  const ofHosts = hosts === nodes.length ? '' : ` of ${counted(hosts, 'host')}`;
  const ofRegions = regions === 0 ? '' : ` of ${regions} regions`;
  const where = `on ${counted(nodes.length, 'node')}${ofHosts} in ${counted(zones, 'zone')}${ofRegions}`;
  const note = source === 'cluster' ? '' : ', as configured';
  return `cluster ${cluster}: ${counted(shards.length, 'shard')} of ${counted(replication, 'replica')} ${where}${note}`;
}
