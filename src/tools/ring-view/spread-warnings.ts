/**
 * Warnings about failure domains: placements where the loss of one host or region would cost more than it should. Pure.
 */
import type { NodeId } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { groupsOf, hostOf, regionsOf } from '../../protocol/ring/index.js';
import { allShards, type ClusterMap, type MapNode } from '../../protocol/wire/index.js';

const shownNames = 5;
/** The minimum number of regions with which a majority survives the loss of any one. */
const minRegions = 3;

function listed(names: readonly string[]): string {
  const distinct = [...new Set(names)].sort();
  const more = distinct.length - shownNames;
  return `${distinct.slice(0, shownNames).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

/** Returns the nodes of each shard, including the system shard. */
function homesOf(map: ClusterMap): readonly (readonly MapNode[])[] {
  const byId = new Map<NodeId, MapNode>(map.nodes.map((node) => [node.id, node]));
  return allShards(map).map(({ replicas }) => replicas.flatMap(({ nodeId }) => byId.get(nodeId) ?? []));
}

const isHalfOf = (some: readonly MapNode[], all: readonly MapNode[]): boolean => 2 * some.length >= all.length;

function ofHosts(map: ClusterMap, up: readonly MapNode[]): readonly string[] {
  const all = homesOf(map);
  const crowded = all
    .map((homes) => ({ homes, shared: groupsOf(homes, hostOf).filter(({ length }) => length > 1) }))
    .filter(({ shared }) => shared.length > 0);
  if (crowded.length === 0) return [];
  const names = listed(crowded.flatMap(({ shared }) => shared.map(([node]) => node?.host as string)));
  const isFatal = crowded.some(({ homes, shared }) => shared.some((nodes) => isHalfOf(nodes, homes)));
  const hosts = new Set(up.map(hostOf)).size;
  const why =
    hosts < map.replication
      ? `. Separating the replicas requires ${map.replication} hosts, but the cluster has ${hosts}`
      : '';
  const cost = isFatal ? ', and become unavailable if it fails' : '';
  return [`${crowded.length} of ${all.length} shards have several replicas on one host (${names})${cost}${why}`];
}

function ofRegions(map: ClusterMap, up: readonly MapNode[]): readonly string[] {
  const unnamed = up.filter(({ region }) => region === undefined).map(({ id }) => id);
  if (unnamed.length > 0 && unnamed.length < up.length) {
    return [
      `replicas are not spread over regions, because some nodes have no region: ${listed(unnamed)}. Set it with \`kvctl node set NODE --region NAME\``,
    ];
  }
  if (
    regionsOf(map.nodes.filter(({ condition, region }) => condition !== 'drained' && region !== undefined)).length === 0
  )
    return [];
  const all = homesOf(map);
  const holding = all.flatMap((homes) => {
    const most = groupsOf(homes, ({ region }) => region).find((nodes) => isHalfOf(nodes, homes));
    return most?.[0]?.region ?? [];
  });
  if (holding.length === 0) return [];
  const regions = new Set(up.map(({ region }) => region)).size;
  const why =
    regions < minRegions || map.replication < minRegions
      ? `. Surviving that requires ${minRegions} regions and ${minRegions} replicas, but the cluster has ${counted(regions, 'region')} and ${counted(map.replication, 'replica')}`
      : '';
  return [
    `${holding.length} of ${all.length} shards have their majority in one region (${listed(holding)}), and become unavailable if it fails${why}`,
  ];
}

/** Warns of hosts whose nodes report different zones or regions. */
function ofPlaces(up: readonly MapNode[]): readonly string[] {
  const hosts = groupsOf(up, hostOf);
  const torn = hosts.filter((nodes) => groupsOf(nodes, ({ region, zone }) => `${region} ${zone}`).length > 1);
  if (torn.length === 0 || hosts.length === 1) return [];
  const names = listed(torn.map(([node]) => node?.host as string));
  return [
    `nodes on the same host (${names}) have different zones or regions, so those of its first node apply. Correct them with \`kvctl node set\``,
  ];
}

export function spreadWarnings(map: ClusterMap): readonly string[] {
  const up = map.nodes.filter(({ condition }) => condition === 'up');
  const absent = (map.settings.leaderRegions ?? []).filter((name) => map.nodes.every(({ region }) => region !== name));
  return [
    ...ofHosts(map, up),
    ...ofRegions(map, up),
    ...ofPlaces(up),
    ...(absent.length === 0
      ? []
      : [
          `leaderRegions names ${listed(absent)}, where the cluster has no node. Correct it with \`kvctl cluster set\``,
        ]),
  ];
}
