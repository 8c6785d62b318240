/**
 * Network partitions and other link faults: computes which links a fault affects, from the list of hosts. A host has
 * its node's name. Pure.
 */
import { RingraftError } from '../../base/index.js';
import type { FaultSpec } from './specs.js';
import { brokerOf, type LinkEffect, type LinkFault } from './types.js';

/** A fault without its id, which the caller assigns. */
export type FaultPlan = Pick<LinkFault, 'description' | 'effects'>;

type Host = string;

const cutEffect: LinkEffect = { cut: true };

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

const formatHosts = (hosts: readonly Host[]): string => hosts.join(', ');

function requireDistinct(hosts: readonly Host[], minHosts: number): void {
  const duplicateHost = hosts.find((host, index) => hosts.indexOf(host) !== index);
  if (duplicateHost !== undefined) throw badRequest(`${duplicateHost} is named twice`);
  if (hosts.length < minHosts) throw badRequest(`this fault requires at least ${minHosts} nodes, not ${hosts.length}`);
}

function requireKnown(hosts: readonly Host[], host: Host): void {
  if (!hosts.includes(host)) throw badRequest(`node ${host} not found. The nodes are ${formatHosts(hosts)}`);
}

const brokerLink = (from: Host, to: Host, effect: LinkEffect): LinkFault['effects'][number] => ({
  from: brokerOf(from),
  to: brokerOf(to),
  effect,
});

const bothWays = (a: Host, b: Host, effect: LinkEffect): LinkFault['effects'] => [
  brokerLink(a, b, effect),
  brokerLink(b, a, effect),
];

/**
 * Cuts both directions of each pair for which `isCut` holds. It is called once per pair, with the earlier host first.
 */
function cutPairs(hosts: readonly Host[], isCut: (a: Host, b: Host) => boolean): LinkFault['effects'] {
  return hosts.flatMap((a, index) =>
    hosts
      .slice(index + 1)
      .filter((b) => isCut(a, b))
      .flatMap((b) => bothWays(a, b, cutEffect)),
  );
}

/** Partitions the groups from each other, in both directions. Hosts in no group keep all their links. */
export function split(groups: readonly (readonly Host[])[]): FaultPlan {
  const hosts = groups.flat();
  requireDistinct(hosts, 2);
  const nonEmptyGroups = groups.filter((group) => group.length > 0);
  if (nonEmptyGroups.length < 2) throw badRequest('a split requires at least two groups');
  const groupOf = new Map(nonEmptyGroups.flatMap((group, index) => group.map((host) => [host, index] as const)));
  return {
    description: nonEmptyGroups.map(formatHosts).join(' | '),
    effects: cutPairs(hosts, (a, b) => groupOf.get(a) !== groupOf.get(b)),
  };
}

/** Partitions one host, with its node and broker, from all other hosts. */
export function isolate(hosts: readonly Host[], host: Host): FaultPlan {
  requireDistinct(hosts, 2);
  requireKnown(hosts, host);
  return split([[host], hosts.filter((other) => other !== host)]);
}

/** Partitions the other hosts into two halves, while `host` stays connected to both. */
export function bridge(hosts: readonly Host[], host: Host): FaultPlan {
  requireDistinct(hosts, 3);
  requireKnown(hosts, host);
  const otherHosts = hosts.filter((other) => other !== host);
  const middle = Math.ceil(otherHosts.length / 2);
  const [left, right] = [otherHosts.slice(0, middle), otherHosts.slice(middle)];
  return {
    description: `${formatHosts(left)} | ${formatHosts(right)}, both see ${host}`,
    effects: split([left, right]).effects,
  };
}

/**
 * Every host reaches a majority, counting itself, but no two reach the same one: each reaches only its nearest
 * neighbours on a ring. A ring of three hosts would be fully connected, so it is cut between the last and the first.
 */
export function majoritiesRing(hosts: readonly Host[]): FaultPlan {
  requireDistinct(hosts, 3);
  const { length } = hosts;
  const neighborsPerSide = Math.ceil(Math.floor(length / 2) / 2);
  const isFar = (a: Host, b: Host): boolean => {
    const distance = Math.abs(hosts.indexOf(a) - hosts.indexOf(b));
    return length === 3 ? distance === 2 : Math.min(distance, length - distance) > neighborsPerSide;
  };
  return { description: `ring of majorities: ${formatHosts(hosts)}`, effects: cutPairs(hosts, isFar) };
}

/** An asymmetric partition: only the direction from `from` to `to` is cut. */
export function oneWay(from: Host, to: Host): FaultPlan {
  requireDistinct([from, to], 2);
  return { description: `${from} -> ${to} cut`, effects: [brokerLink(from, to, cutEffect)] };
}

export type Flakiness = { readonly lossShare?: number; readonly delayMs?: number; readonly jitterMs?: number };

/** Adds packet loss and delay in both directions. */
export function flaky(a: Host, b: Host, { lossShare, delayMs, jitterMs }: Flakiness): FaultPlan {
  requireDistinct([a, b], 2);
  const effect: LinkEffect = {
    ...(lossShare === undefined ? {} : { lossShare }),
    ...(delayMs === undefined ? {} : { delayMs }),
    ...(jitterMs === undefined ? {} : { jitterMs }),
  };
  const descriptions = [
    ...(lossShare === undefined ? [] : [`loses ${Number((lossShare * 100).toPrecision(3))} %`]),
    ...(delayMs === undefined ? [] : [`${delayMs} ms late`]),
    ...(jitterMs === undefined ? [] : [`give or take ${jitterMs} ms`]),
  ];
  return { description: `${a} - ${b} ${descriptions.join(', ')}`, effects: bothWays(a, b, effect) };
}

/** Limits the bandwidth in each direction. */
export function throttle(a: Host, b: Host, bytesPerSecond: number): FaultPlan {
  requireDistinct([a, b], 2);
  return { description: `${a} - ${b} ${bytesPerSecond} bytes/s`, effects: bothWays(a, b, { bytesPerSecond }) };
}

/** The node receives nothing from its broker, so its subscriptions stall until the broker drops it. */
export const slowConsumer = (host: Host): FaultPlan => ({
  description: `${host} does not read from its broker`,
  effects: [{ from: brokerOf(host), to: host, effect: cutEffect }],
});

/** Maps a fault to its effects on links. Returns no effects for a fault that does not shape links. */
export function linkEffectsOf(spec: FaultSpec, nodes: readonly string[]): LinkFault['effects'] {
  switch (spec.kind) {
    case 'split':
      return split(spec.groups).effects;
    case 'isolate':
      return isolate(nodes, spec.node).effects;
    case 'bridge':
      return bridge(nodes, spec.node).effects;
    case 'majorities-ring':
      return majoritiesRing(nodes).effects;
    case 'one-way':
      return oneWay(spec.from, spec.to).effects;
    case 'flaky':
      return flaky(...spec.nodes, spec).effects;
    case 'throttle':
      return throttle(...spec.nodes, spec.bytesPerSecond).effects;
    case 'slow-consumer':
      return slowConsumer(spec.node).effects;
    default:
      return [];
  }
}
