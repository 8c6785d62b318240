/**
 * Plans the names and addresses of a cluster's network namespaces: a router, and one namespace per host, connected to
 * the router by a veth pair with a /30 subnet. There is no bridge, so that the router's rules see every packet, and
 * because not every kernel supports bridges. Pure.
 *
 * The caller records the plan before anything is created, so that the leftovers of a crashed run can be removed.
 */
import { type Random, RingraftError, randomBetween } from '../../../src/base/index.js';

export type NetnsHost = {
  readonly node: string;
  readonly namespace: string;
  /** The router's end of the veth pair. */
  readonly device: string;
  readonly address: string;
  readonly gatewayAddress: string;
};

export type NetnsPlan = {
  readonly id: string;
  /** The router's namespace. */
  readonly router: string;
  /** The subnet that contains all addresses of the cluster. */
  readonly subnet: string;
  /** The interface that connects this machine's root namespace to the router. */
  readonly rootDevice: string;
  readonly rootAddress: string;
  readonly gatewayAddress: string;
  readonly hosts: readonly NetnsHost[];
};

/** A /24 holds 64 subnets of four addresses, and the first one is for the root namespace. */
const maxHosts = 63;
const maxSubnetTries = 1000;

const ipv4ToNumber = (address: string): number =>
  address.split('.').reduce((number, part) => number * 256 + Number(part), 0);

/** Parses `a.b.c.d/bits`, or a single address. */
function addressRangeOf(subnet: string): { readonly first: number; readonly last: number } {
  const [address = '', bits = '32'] = subnet.split('/');
  const size = 2 ** (32 - Number(bits));
  const first = Math.floor(ipv4ToNumber(address) / size) * size;
  return { first, last: first + size - 1 };
}

export function subnetsOverlap(firstSubnet: string, otherSubnet: string): boolean {
  const [a, b] = [addressRangeOf(firstSubnet), addressRangeOf(otherSubnet)];
  return a.first <= b.last && b.first <= a.last;
}

/**
 * `occupiedSubnets` are the subnets that this machine has routes to. Throws BAD_REQUEST if no free /24 is found in 10.0.0.0/8.
 */
export function planNetns(nodes: readonly string[], occupiedSubnets: readonly string[], random: Random): NetnsPlan {
  if (nodes.length > maxHosts) {
    throw new RingraftError('BAD_REQUEST', `a cluster in network namespaces can have at most ${maxHosts} nodes`);
  }
  const id = random.nextU32().toString(16).padStart(8, '0');
  for (let attempt = 0; attempt < maxSubnetTries; attempt++) {
    const prefix = `10.${randomBetween(random, 0, 255)}.${randomBetween(random, 0, 255)}`;
    const subnet = `${prefix}.0/24`;
    if (occupiedSubnets.some((otherSubnet) => subnetsOverlap(subnet, otherSubnet))) continue;
    return {
      id,
      router: `rr-${id}-router`,
      subnet,
      // Interface names are limited to 15 characters.
      rootDevice: `rr${id}`,
      rootAddress: `${prefix}.2`,
      gatewayAddress: `${prefix}.1`,
      hosts: nodes.map((node, index) => ({
        node,
        namespace: `rr-${id}-${node}`,
        device: `host${index}`,
        address: `${prefix}.${4 * (index + 1) + 2}`,
        gatewayAddress: `${prefix}.${4 * (index + 1) + 1}`,
      })),
    };
  }
  throw new RingraftError(
    'BAD_REQUEST',
    'cannot find a free subnet for the network namespaces: the routes of this machine cover 10.0.0.0/8',
  );
}
