/**
 * Failure domains: hosts within zones within regions. Each domain has bounds on the replicas of one shard. Pure.
 *
 * 1. Replicas are on distinct hosts. With too few hosts, they are spread over them as evenly as the hosts' nodes allow.
 * 2. Subject to that, they are spread evenly over the regions, and within each region over its zones.
 * 3. If neither hosts nor regions distinguish the nodes, replicas are in distinct zones if there are enough. Otherwise
 *    every zone has at least one.
 * 4. The domains form a tree, and the bounds of each can be met by its children. The valid node sets of a shard are
 *    therefore the bases of a matroid: one can be built node by node, and any two are connected by single exchanges.
 */
import type { NodeId } from '../../base/index.js';

export type PlacementNode = {
  readonly id: NodeId;
  readonly zone: string;
  readonly weight: number;
  /** If absent, the node has a host to itself. */
  readonly host?: string | undefined;
  /** Takes effect only once every node names a region. */
  readonly region?: string | undefined;
};

export type Domain = {
  readonly kind: 'cluster' | 'region' | 'zone' | 'host';
  /** The child domains, or nodes by their index in the input list. */
  readonly parts: readonly (Domain | number)[];
  /** The minimum and maximum number of replicas of one shard in this domain. */
  least: number;
  most: number;
};

/**
 * The regions that replicas are spread over. Empty while any node lacks a region, since that node would count as a
 * region of its own.
 */
export function regionsOf(nodes: readonly PlacementNode[]): readonly string[] {
  const regions = new Set(nodes.map(({ region }) => region));
  return regions.size < 2 || regions.has(undefined) ? [] : ([...regions] as string[]);
}

/** Whether some nodes share a host, and there is more than one host. */
function hasSharedHosts(nodes: readonly PlacementNode[]): boolean {
  const hosts = new Set(nodes.map(hostOf)).size;
  return hosts > 1 && hosts < nodes.length;
}

/**
 * A key that is equal for nodes on the same machine. The leading space avoids collisions, since host names contain
 * none.
 */
export const hostOf = ({ id, host }: PlacementNode): string => host ?? ` ${id}`;

/** Whether hosts or regions affect placement. */
export const isBeyondZones = (nodes: readonly PlacementNode[]): boolean =>
  hasSharedHosts(nodes) || regionsOf(nodes).length > 0;

/** Groups the items by key, in order of first appearance. */
export function groupsOf<Item>(items: readonly Item[], keyOf: (item: Item) => unknown): readonly Item[][] {
  const groups = new Map<unknown, Item[]>();
  for (const item of items) {
    const group = groups.get(keyOf(item));
    if (group === undefined) groups.set(keyOf(item), [item]);
    else group.push(item);
  }
  return [...groups.values()];
}

const leastOf = (part: Domain | number): number => (typeof part === 'number' ? 0 : part.least);
const mostOf = (part: Domain | number): number => (typeof part === 'number' ? 1 : part.most);

/** Creates a domain whose bounds are the sums of its parts' bounds. */
const domainOf = (kind: Domain['kind'], parts: Domain['parts']): Domain => ({
  kind,
  parts,
  least: parts.reduce<number>((sum, part) => sum + leastOf(part), 0),
  most: parts.reduce<number>((sum, part) => sum + mostOf(part), 0),
});

/**
 * Narrows the bounds so that `replicas` are spread evenly: no domain gets two more than another that could take one
 * more.
 */
function evenOut(domains: readonly Domain[], replicas: number): void {
  const heldAt = ({ least, most }: Domain, level: number): number => Math.min(most, Math.max(least, level));
  let level = 1;
  while (domains.reduce((sum, domain) => sum + heldAt(domain, level), 0) < replicas) level++;
  for (const domain of domains) [domain.least, domain.most] = [heldAt(domain, level - 1), heldAt(domain, level)];
}

/** A host, and the node whose zone and region give its location. */
type Machine = { readonly host: Domain; readonly place: PlacementNode };

function machinesOf(nodes: readonly PlacementNode[]): readonly Machine[] {
  const nodeAt = (at: number): PlacementNode => nodes[at] as PlacementNode;
  const isShared = hasSharedHosts(nodes);
  return groupsOf([...nodes.keys()], (at) => (isShared ? hostOf(nodeAt(at)) : at)).map((members) => ({
    host: domainOf('host', members),
    // A machine has one location. If its nodes disagree, the one with the lowest id decides.
    place: members.map(nodeAt).reduce((first, node) => (node.id < first.id ? node : first)),
  }));
}

/** A single-node host without a lower bound adds no constraint, so the node stands for it. */
const partOf = ({ host }: Machine): Domain | number =>
  host.parts.length === 1 && host.least === 0 ? (host.parts[0] as number) : host;

function regionsWithHosts(nodes: readonly PlacementNode[], replication: number): readonly Domain[] {
  const machines = machinesOf(nodes);
  evenOut(
    machines.map(({ host }) => host),
    replication,
  );
  const hasRegions = regionsOf(nodes).length > 0;
  const regions = groupsOf(machines, ({ place }) => hasRegions && place.region).map((inRegion) => {
    const zones = groupsOf(inRegion, ({ place }) => place.zone).map((inZone) => domainOf('zone', inZone.map(partOf)));
    return domainOf('region', zones);
  });
  evenOut(regions, replication);
  for (const { parts, most } of regions) evenOut(parts as readonly Domain[], most);
  return regions;
}

function zonesAlone(nodes: readonly PlacementNode[], replication: number): readonly Domain[] {
  const zones = groupsOf([...nodes.keys()], (at) => nodes[at]?.zone);
  const spare = replication - zones.length;
  return zones.map((parts) =>
    spare <= 0
      ? { kind: 'zone', parts, least: 0, most: 1 }
      : { kind: 'zone', parts, least: 1, most: Math.min(parts.length, spare + 1) },
  );
}

/** Returns the root domain. With fewer nodes than replicas, its bounds cannot be met. */
export function domainsOf(nodes: readonly PlacementNode[], replication: number): Domain {
  const isEven = isBeyondZones(nodes) && nodes.length >= replication;
  const parts = isEven ? regionsWithHosts(nodes, replication) : zonesAlone(nodes, replication);
  return { kind: 'cluster', parts, least: replication, most: replication };
}
