/** Sets of a cluster's nodes, with one bit for each node. Every node sends one to every other, so names would cost too much. */
import { crc32 } from 'node:zlib';
import type { NodeId } from '../../base/index.js';

/** Empty for the empty set. Otherwise a checksum of the map's nodes, a colon, and a bit for each of them, in hexadecimal. */
export type NodeSet = string;

export const isNodeSet = (value: unknown): boolean =>
  typeof value === 'string' && /^([0-9a-f]+:[0-9a-f]+)?$/.test(value);

function parse(set: NodeSet): { readonly checksum: string; readonly bits: bigint } {
  const [checksum = '', digits = '0'] = set.split(':');
  return { checksum, bits: BigInt(`0x${digits}`) };
}

/** False also if the two are of maps with different nodes, and so cannot be compared. */
export function isProperSubset(subset: NodeSet, set: NodeSet): boolean {
  if (subset === set || subset === '') return subset !== set;
  const [inner, outer] = [parse(subset), parse(set)];
  return inner.checksum === outer.checksum && (inner.bits & ~outer.bits) === 0n;
}

/** Gives each node of one map its bit. */
export class NodeNumbering {
  private readonly checksum: string;
  private readonly bitByNode: ReadonlyMap<NodeId, bigint>;

  constructor(nodes: readonly NodeId[]) {
    this.checksum = crc32(nodes.join()).toString(16);
    this.bitByNode = new Map(nodes.map((node, index) => [node, 1n << BigInt(index)]));
  }

  setOf(nodes: readonly NodeId[]): NodeSet {
    const bits = nodes.reduce((sum, node) => sum | this.bitOf(node), 0n);
    return bits === 0n ? '' : `${this.checksum}:${bits.toString(16)}`;
  }

  /** Returns a test for the nodes of a set of this numbering. */
  memberTestOf(set: NodeSet): (node: NodeId) => boolean {
    const { bits } = parse(set);
    return (node) => (bits & this.bitOf(node)) !== 0n;
  }

  private bitOf(node: NodeId): bigint {
    return this.bitByNode.get(node) ?? 0n;
  }
}
