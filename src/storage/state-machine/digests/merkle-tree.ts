/**
 * A hash tree over a part of the ring: two copies of the same data are equal where the roots are, and else the leaves say where they
 * differ. A leaf stands for a stretch of the arc, and has the hashes of all records there, combined by exclusive or: they may come in any
 * order, and one is taken out as it was put in. The root is a hash of the leaves. Who wants to look closer makes a tree over the stretch of
 * one leaf.
 *
 * It knows nothing of how copies come about, and nothing of what a record is, but that no two of them have the same hash: that has the key
 * in it. Two copies that differ pass for equal once in 2^64.
 */
import { assert } from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import type { Arc } from '../records/keys.js';

const usualLeaves = 256;
const hashBytes = 8;

export class MerkleTree {
  /** In the order of the ring. */
  private readonly hashes: BigUint64Array;

  constructor(
    readonly arc: Arc,
    readonly leaves = usualLeaves,
  ) {
    this.hashes = new BigUint64Array(leaves);
  }

  /** Of everything. */
  get root(): bigint {
    return hash64(this.encode());
  }

  /** Puts a record in that is not in it, or takes one out that is. */
  toggle(ring: number, hash: bigint): void {
    const leaf = this.leafOf(ring);
    this.hashes[leaf] = (this.hashes[leaf] as bigint) ^ hash;
  }

  /** The number of the leaf that a position on the ring belongs to. */
  leafOf(ring: number): number {
    const { start, end } = this.arc;
    assert(ring >= start && ring < end, () => `${ring} is not on the arc from ${start} to ${end}`);
    return Math.floor(((ring - start) * this.leaves) / (end - start));
  }

  private startOf(leaf: number): number {
    const { start, end } = this.arc;
    return start + Math.ceil((leaf * (end - start)) / this.leaves);
  }

  /** Where the other one, over the same arc and with as many leaves, has something else: in order, each stretch as long as it can be. */
  differences(other: MerkleTree): readonly Arc[] {
    const { arc, leaves } = this;
    const isAlike = other.leaves === leaves && other.arc.start === arc.start && other.arc.end === arc.end;
    assert(isAlike, 'trees of one form are compared');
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

  /** The leaves as bytes: the rest follows from them. */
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
