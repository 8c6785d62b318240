/**
 * A two-level Merkle tree over an arc of the ring. Two replicas are equal if their roots are, and otherwise the leaves
 * show where they differ. A leaf covers a range of the arc and holds the XOR of the hashes of its records, so records
 * can be added in any order and removed the same way. The root is a hash of the leaves. To narrow a difference down,
 * build a tree over the range of one leaf.
 *
 * The tree knows nothing about replication or records. It requires only that records have distinct hashes, which holds
 * because the hash covers the key. Two different replicas compare as equal with a probability of 2^-64.
 */
import { assert } from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import type { Arc } from '../records/keys.js';

const defaultLeafCount = 256;
const hashBytes = 8;

export class MerkleTree {
  /** The leaves, in ring order. */
  private readonly leafHashes: BigUint64Array;

  constructor(
    readonly arc: Arc,
    readonly leafCount = defaultLeafCount,
  ) {
    this.leafHashes = new BigUint64Array(leafCount);
  }

  get root(): bigint {
    return hash64(this.encode());
  }

  /** Adds a record that is not in the tree, or removes one that is. */
  toggle(ringPosition: number, hash: bigint): void {
    const leaf = this.leafOf(ringPosition);
    this.leafHashes[leaf] = (this.leafHashes[leaf] as bigint) ^ hash;
  }

  /** The index of the leaf that covers a ring position. */
  leafOf(ringPosition: number): number {
    const { start, end } = this.arc;
    assert(
      ringPosition >= start && ringPosition < end,
      () => `${ringPosition} is not on the arc from ${start} to ${end}`,
    );
    return Math.floor(((ringPosition - start) * this.leafCount) / (end - start));
  }

  private leafStart(leaf: number): number {
    const { start, end } = this.arc;
    return start + Math.ceil((leaf * (end - start)) / this.leafCount);
  }

  /**
   * The maximal ranges, in order, in which the trees differ. `otherTree` must have the same arc and the same number of
   * leaves.
   */
  differences(otherTree: MerkleTree): readonly Arc[] {
    const { arc, leafCount } = this;
    const hasSameShape =
      otherTree.leafCount === leafCount && otherTree.arc.start === arc.start && otherTree.arc.end === arc.end;
    assert(hasSameShape, 'only trees of the same shape can be compared');
    const differingArcs: Arc[] = [];
    for (let leaf = 0; leaf < leafCount; leaf++) {
      if (this.leafHashes[leaf] === otherTree.leafHashes[leaf]) continue;
      const start = this.leafStart(leaf);
      const end = this.leafStart(leaf + 1);
      const lastArc = differingArcs.at(-1);
      if (lastArc?.end === start) differingArcs[differingArcs.length - 1] = { start: lastArc.start, end };
      else differingArcs.push({ start, end });
    }
    return differingArcs;
  }

  /** Encodes the leaves. The root can be derived from them. */
  encode(): Buffer {
    const bytes = Buffer.allocUnsafe(this.leafCount * hashBytes);
    for (const [leaf, hash] of this.leafHashes.entries()) bytes.writeBigUInt64BE(hash, leaf * hashBytes);
    return bytes;
  }

  static decode(arc: Arc, bytes: Buffer): MerkleTree {
    const tree = new MerkleTree(arc, bytes.length / hashBytes);
    for (let leaf = 0; leaf < tree.leafCount; leaf++) tree.leafHashes[leaf] = bytes.readBigUInt64BE(leaf * hashBytes);
    return tree;
  }
}
