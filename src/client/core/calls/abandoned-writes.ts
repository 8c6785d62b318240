/** The keys on which a write was given up while it could still take effect. The next write of such a key needs a fence. */
import { warnOnce } from '../../../base/index.js';
import { accessesOf, type Call, type KeyAccess, keyIdOfAccess } from './call.js';

const maxAbandonedKeys = 100_000;

const writtenKeys = (call: Call): string[] =>
  accessesOf(call)
    .filter(({ isWrite }) => isWrite)
    .map(keyIdOfAccess);

export class AbandonedWrites {
  /** The highest abandoned sequence of each key, oldest first. */
  private readonly abandonedSequenceByKey = new Map<string, number>();

  add(call: Call): void {
    const { abandonedSequenceByKey } = this;
    for (const key of writtenKeys(call)) {
      const sequence = Math.max(abandonedSequenceByKey.get(key) ?? 0, call.sequence);
      abandonedSequenceByKey.delete(key);
      abandonedSequenceByKey.set(key, sequence);
    }
    if (abandonedSequenceByKey.size <= maxAbandonedKeys) return;
    warnOnce(
      `writes to more than ${maxAbandonedKeys} keys have an unknown outcome, so the oldest of them could still overwrite a later write to the same key; check the cluster's health`,
    );
    for (const key of [...abandonedSequenceByKey.keys()].slice(0, maxAbandonedKeys / 10))
      abandonedSequenceByKey.delete(key);
  }

  has(access: KeyAccess): boolean {
    return this.abandonedSequenceByKey.size > 0 && this.abandonedSequenceByKey.has(keyIdOfAccess(access));
  }

  hasAbandonedWriteOnKeys(call: Call): boolean {
    return (
      this.abandonedSequenceByKey.size > 0 && writtenKeys(call).some((key) => this.abandonedSequenceByKey.has(key))
    );
  }

  /** Notes that a call with `needsFence` has succeeded. */
  onFenced(call: Call): void {
    for (const key of writtenKeys(call)) {
      if ((this.abandonedSequenceByKey.get(key) ?? 0) < call.sequence) this.abandonedSequenceByKey.delete(key);
    }
  }
}
