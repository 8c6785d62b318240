/**
 * The keys on which a write was given up while it could still take effect. The next write of such a key needs a fence.
 * Memory is bounded: the oldest keys are reduced to a bit each, which can cause a needless fence but never omits one.
 */
import { crc32 } from 'node:zlib';
import { accessesOf, type Call, type KeyAccess, keyIdOfAccess } from '../../../protocol/calls/index.js';

const maxAbandonedKeys = 100_000;
const overflowBytes = 2 ** 20;

const writtenKeys = (call: Call): string[] =>
  accessesOf(call)
    .filter(({ isWrite }) => isWrite)
    .map(keyIdOfAccess);

function overflowBitOf(key: string): readonly [index: number, mask: number] {
  const hash = crc32(key);
  return [(hash >>> 3) % overflowBytes, 1 << (hash & 7)];
}

export class AbandonedWrites {
  /** The highest abandoned sequence of each key, oldest first. */
  private readonly abandonedSequenceByKey = new Map<string, number>();
  /** A bit for the hash of each key that has left the map without a fence. Allocated when the map first overflows. */
  private overflow: Uint8Array | undefined;

  add(call: Call): void {
    const { abandonedSequenceByKey } = this;
    for (const key of writtenKeys(call)) {
      const sequence = Math.max(abandonedSequenceByKey.get(key) ?? 0, call.sequence);
      abandonedSequenceByKey.delete(key);
      abandonedSequenceByKey.set(key, sequence);
    }
    if (abandonedSequenceByKey.size <= maxAbandonedKeys) return;
    this.overflow ??= new Uint8Array(overflowBytes);
    for (const key of abandonedSequenceByKey.keys().take(maxAbandonedKeys / 10)) {
      const [index, mask] = overflowBitOf(key);
      this.overflow[index] = (this.overflow[index] ?? 0) | mask;
      abandonedSequenceByKey.delete(key);
    }
  }

  has(access: KeyAccess): boolean {
    return !this.isEmpty && this.hasKey(keyIdOfAccess(access));
  }

  hasAbandonedWriteOnKeys(call: Call): boolean {
    return !this.isEmpty && writtenKeys(call).some((key) => this.hasKey(key));
  }

  /** Notes that a call with `needsFence` has succeeded. */
  onFenced(call: Call): void {
    for (const key of writtenKeys(call)) {
      if ((this.abandonedSequenceByKey.get(key) ?? 0) < call.sequence) this.abandonedSequenceByKey.delete(key);
    }
  }

  private get isEmpty(): boolean {
    return this.abandonedSequenceByKey.size === 0 && this.overflow === undefined;
  }

  private hasKey(key: string): boolean {
    if (this.abandonedSequenceByKey.has(key)) return true;
    if (this.overflow === undefined) return false;
    const [index, mask] = overflowBitOf(key);
    return ((this.overflow[index] ?? 0) & mask) !== 0;
  }
}
