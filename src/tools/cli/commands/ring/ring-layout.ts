/**
 * The placement that `kvctl ring` shows: that of the running cluster, or the one that a configuration gives a new
 * cluster.
 */

import { pluralize } from '../../../../base/text/index.js';
import { hostOf, initHash, regionsOf } from '../../../../protocol/ring/index.js';
import { layoutOfConfig, layoutOfMap, type RingLayout } from '../../../ring-view/index.js';
import { flag } from '../../frame/arguments.js';
import type { Context } from '../../frame/context.js';

export const offlineOption = flag('Compute the placement of a new cluster from the configuration, without connecting');

export async function readLayout(context: Context, isOffline: boolean): Promise<RingLayout> {
  await initHash();
  if (isOffline) return layoutOfConfig(context.requireConfig());
  const client = await context.connect();
  const { map } = await client.map(context.timeoutMs);
  return layoutOfMap(map);
}

/** Returns a line such as `cluster demo: 16 shards of 3 replicas on 3 nodes in 3 zones`. */
export function describeLayout({ cluster, source, replication, nodes, shards }: RingLayout): string {
  const regionCount = regionsOf(nodes).length;
  const zoneCount = new Set(nodes.map(({ zone, region }) => (regionCount === 0 ? zone : `${region} ${zone}`))).size;
  const hostCount = new Set(nodes.map(hostOf)).size;
  const hostsText = hostCount === nodes.length ? '' : ` of ${pluralize(hostCount, 'host')}`;
  const regionsText = regionCount === 0 ? '' : ` of ${regionCount} regions`;
  const locationText = `on ${pluralize(nodes.length, 'node')}${hostsText} in ${pluralize(zoneCount, 'zone')}${regionsText}`;
  const note = source === 'cluster' ? '' : ', as configured';
  return `cluster ${cluster}: ${pluralize(shards.length, 'shard')} of ${pluralize(replication, 'replica')} ${locationText}${note}`;
}
