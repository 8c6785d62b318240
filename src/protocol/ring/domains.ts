/**
 * What fails together: hosts, in zones, in regions. Each such domain has bounds for the replicas of one shard. Pure.
 *
 * 1. Replicas are on distinct hosts. With too few hosts they are spread over them as evenly as their nodes allow.
 * 2. As far as that lets them, they are spread evenly over the regions, and within each over its zones.
 * 3. Where neither hosts nor regions tell nodes apart, zones are distinct if there are enough; else every zone has one.
 * 4. The domains are a tree, and the bounds of each can be met by those in it. So the sets of nodes that may hold a shard
 *    are the bases of a matroid: one can be found node by node, and two lead to each other one exchange at a time.
 */
import type { NodeId } from '../../base/index.js';

export type PlacementNode = {
  readonly id: NodeId;
  readonly zone: string;
  readonly weight: number;
  /** Absent: it has one of its own. */
  readonly host?: string | undefined;
  /** Counts once every node names one. */
  readonly region?: string | undefined;
};

export type Domain = {
  readonly kind: 'cluster' | 'region' | 'zone' | 'host';
  /** Domains, or nodes by their place in the list that was given. */
  readonly parts: readonly (Domain | number)[];
  /** Replicas of one shard. */
  least: number;
  most: number;
};

/** The regions that replicas are spread over. None while a node names none: it would be taken for a region of its own. */
export function regionsOf(nodes: readonly PlacementNode[]): readonly string[] {
  const regions = new Set(nodes.map(({ region }) => region));
  return regions.size < 2 || regions.has(undefined) ? [] : ([...regions] as string[]);
}

/** Whether some nodes share a host, and not all of them one. */
function hasSharedHosts(nodes: readonly PlacementNode[]): boolean {
  const hosts = new Set(nodes.map(hostOf)).size;
  return hosts > 1 && hosts < nodes.length;
}

/** The same for nodes that share a machine. No name of a host has a blank. */
export const hostOf = ({ id, host }: PlacementNode): string => host ?? ` ${id}`;

/** Whether hosts or regions have a say. */
export const isBeyondZones = (nodes: readonly PlacementNode[]): boolean =>
  hasSharedHosts(nodes) || regionsOf(nodes).length > 0;

/** In the order in which their keys first appear. */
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

/** With the bounds that its parts give it. */
const domainOf = (kind: Domain['kind'], parts: Domain['parts']): Domain => ({
  kind,
  parts,
  least: parts.reduce<number>((sum, part) => sum + leastOf(part), 0),
  most: parts.reduce<number>((sum, part) => sum + mostOf(part), 0),
});

/** Narrows the bounds, so that of `replicas` none has two more than another that could have had one more. */
function evenOut(domains: readonly Domain[], replicas: number): void {
  const heldAt = ({ least, most }: Domain, level: number): number => Math.min(most, Math.max(least, level));
  let level = 1;
  while (domains.reduce((sum, domain) => sum + heldAt(domain, level), 0) < replicas) level++;
  for (const domain of domains) [domain.least, domain.most] = [heldAt(domain, level - 1), heldAt(domain, level)];
}

/** A host, with the node that says where it stands. */
type Machine = { readonly host: Domain; readonly place: PlacementNode };

function machinesOf(nodes: readonly PlacementNode[]): readonly Machine[] {
  const nodeAt = (at: number): PlacementNode => nodes[at] as PlacementNode;
  const isShared = hasSharedHosts(nodes);
  return groupsOf([...nodes.keys()], (at) => (isShared ? hostOf(nodeAt(at)) : at)).map((members) => ({
    host: domainOf('host', members),
    // A machine stands in one place, whatever its nodes say.
    place: members.map(nodeAt).reduce((first, node) => (node.id < first.id ? node : first)),
  }));
}

/** A host of one node that may go without a replica bounds nothing. */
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

/** The whole cluster. With fewer nodes than replicas its bounds cannot be met. */
export function domainsOf(nodes: readonly PlacementNode[], replication: number): Domain {
  const isEven = isBeyondZones(nodes) && nodes.length >= replication;
  const parts = isEven ? regionsWithHosts(nodes, replication) : zonesAlone(nodes, replication);
  return { kind: 'cluster', parts, least: replication, most: replication };
}
