/**
 * Warnings about failure domains: placements where the loss of one host or region would cost more than it should. Pure.
 */
import type { NodeId } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import { groupBy, hostOf, regionsOf } from '../../protocol/ring/index.js';
import { allShards, type ClusterMap, type MapNode } from '../../protocol/wire/index.js';

const maxListedNames = 5;
/** The minimum number of regions with which a majority survives the loss of any one. */
const minRegions = 3;

function formatNames(names: readonly string[]): string {
  const distinctNames = [...new Set(names)].sort();
  const hiddenCount = distinctNames.length - maxListedNames;
  return `${distinctNames.slice(0, maxListedNames).join(', ')}${hiddenCount > 0 ? ` and ${hiddenCount} more` : ''}`;
}

/** Returns the nodes of each shard, including the system shard. */
function replicaNodesOf(map: ClusterMap): readonly (readonly MapNode[])[] {
  const byId = new Map<NodeId, MapNode>(map.nodes.map((node) => [node.id, node]));
  return allShards(map).map(({ replicas }) => replicas.flatMap(({ nodeId }) => byId.get(nodeId) ?? []));
}

const isAtLeastHalf = (subset: readonly MapNode[], allNodes: readonly MapNode[]): boolean =>
  2 * subset.length >= allNodes.length;

function hostWarnings(map: ClusterMap, upNodes: readonly MapNode[]): readonly string[] {
  const nodesByShard = replicaNodesOf(map);
  const colocatedShards = nodesByShard
    .map((replicaNodes) => ({
      replicaNodes,
      sharedHosts: groupBy(replicaNodes, hostOf).filter(({ length }) => length > 1),
    }))
    .filter(({ sharedHosts }) => sharedHosts.length > 0);
  if (colocatedShards.length === 0) return [];
  const names = formatNames(
    colocatedShards.flatMap(({ sharedHosts }) => sharedHosts.map(([node]) => node?.host as string)),
  );
  const wouldLoseMajority = colocatedShards.some(({ replicaNodes, sharedHosts }) =>
    sharedHosts.some((nodes) => isAtLeastHalf(nodes, replicaNodes)),
  );
  const hosts = new Set(upNodes.map(hostOf)).size;
  const explanation =
    hosts < map.replication
      ? `. Separating the replicas requires ${map.replication} hosts, but the cluster has ${hosts}`
      : '';
  const consequence = wouldLoseMajority ? ', and become unavailable if it fails' : '';
  return [
    `${colocatedShards.length} of ${nodesByShard.length} shards have several replicas on one host (${names})${consequence}${explanation}`,
  ];
}

function regionWarnings(map: ClusterMap, upNodes: readonly MapNode[]): readonly string[] {
  const nodesWithoutRegion = upNodes.filter(({ region }) => region === undefined).map(({ id }) => id);
  if (nodesWithoutRegion.length > 0 && nodesWithoutRegion.length < upNodes.length) {
    return [
      `replicas are not spread over regions, because some nodes have no region: ${formatNames(nodesWithoutRegion)}. Set it with \`kvctl node set NODE --region NAME\``,
    ];
  }
  if (
    regionsOf(map.nodes.filter(({ condition, region }) => condition !== 'drained' && region !== undefined)).length === 0
  )
    return [];
  const nodesByShard = replicaNodesOf(map);
  const majorityRegions = nodesByShard.flatMap((replicaNodes) => {
    const majorityGroup = groupBy(replicaNodes, ({ region }) => region).find((nodes) =>
      isAtLeastHalf(nodes, replicaNodes),
    );
    return majorityGroup?.[0]?.region ?? [];
  });
  if (majorityRegions.length === 0) return [];
  const regions = new Set(upNodes.map(({ region }) => region)).size;
  const explanation =
    regions < minRegions || map.replication < minRegions
      ? `. Surviving that requires ${minRegions} regions and ${minRegions} replicas, but the cluster has ${pluralize(regions, 'region')} and ${pluralize(map.replication, 'replica')}`
      : '';
  return [
    `${majorityRegions.length} of ${nodesByShard.length} shards have their majority in one region (${formatNames(majorityRegions)}), and become unavailable if it fails${explanation}`,
  ];
}

/** Warns of hosts whose nodes report different zones or regions. */
function locationWarnings(upNodes: readonly MapNode[]): readonly string[] {
  const hosts = groupBy(upNodes, hostOf);
  const inconsistentHosts = hosts.filter(
    (nodes) => groupBy(nodes, ({ region, zone }) => `${region} ${zone}`).length > 1,
  );
  if (inconsistentHosts.length === 0 || hosts.length === 1) return [];
  const names = formatNames(inconsistentHosts.map(([node]) => node?.host as string));
  return [
    `nodes on the same host (${names}) have different zones or regions, so those of its first node apply. Correct them with \`kvctl node set\``,
  ];
}

export function failureDomainWarnings(map: ClusterMap): readonly string[] {
  const upNodes = map.nodes.filter(({ condition }) => condition === 'up');
  const regionsWithoutNodes = (map.settings.leaderRegions ?? []).filter((name) =>
    map.nodes.every(({ region }) => region !== name),
  );
  return [
    ...hostWarnings(map, upNodes),
    ...regionWarnings(map, upNodes),
    ...locationWarnings(upNodes),
    ...(regionsWithoutNodes.length === 0
      ? []
      : [
          `leaderRegions names ${formatNames(regionsWithoutNodes)}, where the cluster has no node. Correct it with \`kvctl cluster set\``,
        ]),
  ];
}
