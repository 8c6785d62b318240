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

export type FailureDomain = {
  readonly kind: 'cluster' | 'region' | 'zone' | 'host';
  /** The child domains, or nodes by their index in the input list. */
  readonly children: readonly (FailureDomain | number)[];
  /** The minimum and maximum number of replicas of one shard in this domain. */
  minReplicas: number;
  maxReplicas: number;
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
export const usesHostsOrRegions = (nodes: readonly PlacementNode[]): boolean =>
  hasSharedHosts(nodes) || regionsOf(nodes).length > 0;

/** Groups the items by key, in order of first appearance. */
export function groupBy<Item>(items: readonly Item[], keyOf: (item: Item) => unknown): readonly Item[][] {
  return [...Map.groupBy(items, keyOf).values()];
}

const minReplicasOf = (child: FailureDomain | number): number => (typeof child === 'number' ? 0 : child.minReplicas);
const maxReplicasOf = (child: FailureDomain | number): number => (typeof child === 'number' ? 1 : child.maxReplicas);

/** Creates a domain whose bounds are the sums of its parts' bounds. */
const createDomain = (kind: FailureDomain['kind'], children: FailureDomain['children']): FailureDomain => ({
  kind,
  children,
  minReplicas: children.reduce<number>((sum, child) => sum + minReplicasOf(child), 0),
  maxReplicas: children.reduce<number>((sum, child) => sum + maxReplicasOf(child), 0),
});

/**
 * Narrows the bounds so that `replicas` are spread evenly: no domain gets two more than another that could take one
 * more.
 */
function narrowBoundsEvenly(domains: readonly FailureDomain[], replicas: number): void {
  const replicasAtLevel = ({ minReplicas, maxReplicas }: FailureDomain, level: number): number =>
    Math.min(maxReplicas, Math.max(minReplicas, level));
  let level = 1;
  while (domains.reduce((sum, domain) => sum + replicasAtLevel(domain, level), 0) < replicas) level++;
  for (const domain of domains)
    [domain.minReplicas, domain.maxReplicas] = [replicasAtLevel(domain, level - 1), replicasAtLevel(domain, level)];
}

/** A host, and the node whose zone and region give its location. */
type Machine = { readonly host: FailureDomain; readonly locationNode: PlacementNode };

function machinesOf(nodes: readonly PlacementNode[]): readonly Machine[] {
  const nodeAt = (index: number): PlacementNode => nodes[index] as PlacementNode;
  const sharesHosts = hasSharedHosts(nodes);
  return groupBy([...nodes.keys()], (index) => (sharesHosts ? hostOf(nodeAt(index)) : index)).map((members) => ({
    host: createDomain('host', members),
    // A machine has one location. If its nodes disagree, the one with the lowest id decides.
    locationNode: members.map(nodeAt).reduce((first, node) => (node.id < first.id ? node : first)),
  }));
}

/** A single-node host without a lower bound adds no constraint, so the node stands for it. */
const hostDomainOrNode = ({ host }: Machine): FailureDomain | number =>
  host.children.length === 1 && host.minReplicas === 0 ? (host.children[0] as number) : host;

function regionDomains(nodes: readonly PlacementNode[], replication: number): readonly FailureDomain[] {
  const machines = machinesOf(nodes);
  narrowBoundsEvenly(
    machines.map(({ host }) => host),
    replication,
  );
  const hasRegions = regionsOf(nodes).length > 0;
  const regions = groupBy(machines, ({ locationNode }) => hasRegions && locationNode.region).map((regionMachines) => {
    const zones = groupBy(regionMachines, ({ locationNode }) => locationNode.zone).map((zoneMachines) =>
      createDomain('zone', zoneMachines.map(hostDomainOrNode)),
    );
    return createDomain('region', zones);
  });
  narrowBoundsEvenly(regions, replication);
  for (const { children, maxReplicas } of regions)
    narrowBoundsEvenly(children as readonly FailureDomain[], maxReplicas);
  return regions;
}

function zoneDomains(nodes: readonly PlacementNode[], replication: number): readonly FailureDomain[] {
  const zones = groupBy([...nodes.keys()], (index) => nodes[index]?.zone);
  const extraReplicas = replication - zones.length;
  return zones.map((children) =>
    extraReplicas <= 0
      ? { kind: 'zone', children, minReplicas: 0, maxReplicas: 1 }
      : { kind: 'zone', children, minReplicas: 1, maxReplicas: Math.min(children.length, extraReplicas + 1) },
  );
}

/** Returns the root domain. With fewer nodes than replicas, its bounds cannot be met. */
export function domainTreeOf(nodes: readonly PlacementNode[], replication: number): FailureDomain {
  const usesFullTree = usesHostsOrRegions(nodes) && nodes.length >= replication;
  const children = usesFullTree ? regionDomains(nodes, replication) : zoneDomains(nodes, replication);
  return { kind: 'cluster', children, minReplicas: replication, maxReplicas: replication };
}
