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

const usualLeaves = 256;
const hashBytes = 8;

export class MerkleTree {
  /** The leaves, in ring order. */
  private readonly hashes: BigUint64Array;

  constructor(
    readonly arc: Arc,
    readonly leaves = usualLeaves,
  ) {
    this.hashes = new BigUint64Array(leaves);
  }

  get root(): bigint {
    return hash64(this.encode());
  }

  /** Adds a record that is not in the tree, or removes one that is. */
  toggle(ring: number, hash: bigint): void {
    const leaf = this.leafOf(ring);
    this.hashes[leaf] = (this.hashes[leaf] as bigint) ^ hash;
  }

  /** The index of the leaf that covers a ring position. */
  leafOf(ring: number): number {
    const { start, end } = this.arc;
    assert(ring >= start && ring < end, () => `${ring} is not on the arc from ${start} to ${end}`);
    return Math.floor(((ring - start) * this.leaves) / (end - start));
  }

  private startOf(leaf: number): number {
    const { start, end } = this.arc;
    return start + Math.ceil((leaf * (end - start)) / this.leaves);
  }

  /**
   * The maximal ranges, in order, in which the trees differ. `other` must have the same arc and the same number of
   * leaves.
   */
  differences(other: MerkleTree): readonly Arc[] {
    const { arc, leaves } = this;
    const isAlike = other.leaves === leaves && other.arc.start === arc.start && other.arc.end === arc.end;
    assert(isAlike, 'only trees of the same shape can be compared');
    const found: Arc[] = [];
    for (let leaf = 0; leaf < leaves; leaf++) {
      if (this.hashes[leaf] === other.hashes[leaf]) continue;
      const start = this.startOf(leaf);
      const end = this.startOf(leaf + 1);
      const last = found.at(-1);
      if (last?.end === start) found[found.length - 1] = { start: last.start, end };
      else found.push({ start, end });
    }
    return found;
  }

  /** Encodes the leaves. The root can be derived from them. */
  encode(): Buffer {
    const bytes = Buffer.allocUnsafe(this.leaves * hashBytes);
    for (const [leaf, hash] of this.hashes.entries()) bytes.writeBigUInt64BE(hash, leaf * hashBytes);
    return bytes;
  }

  static decode(arc: Arc, bytes: Buffer): MerkleTree {
    const tree = new MerkleTree(arc, bytes.length / hashBytes);
    for (let leaf = 0; leaf < tree.leaves; leaf++) tree.hashes[leaf] = bytes.readBigUInt64BE(leaf * hashBytes);
    return tree;
  }
}
