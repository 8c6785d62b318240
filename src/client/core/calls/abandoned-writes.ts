/** The keys on which a write was given up while it could still take effect. The next write of such a key needs a fence. */
import { mapKey, warnOnce } from '../../../base/index.js';
import { accessesOf, type Call, type KeyAccess } from './call.js';

const maxAbandonedKeys = 100_000;

const accessKeyOf = ({ bucket, key }: KeyAccess): string => `${bucket} ${mapKey(key)}`;

const writtenKeys = (call: Call): string[] =>
  accessesOf(call)
    .filter(({ isWrite }) => isWrite)
    .map(accessKeyOf);

export class AbandonedWrites {
  /** The highest abandoned sequence of each key, oldest first. */
  private readonly sequences = new Map<string, number>();

  add(call: Call): void {
    const { sequences } = this;
    for (const key of writtenKeys(call)) {
      const sequence = Math.max(sequences.get(key) ?? 0, call.sequence);
      sequences.delete(key);
      sequences.set(key, sequence);
    }
    if (sequences.size <= maxAbandonedKeys) return;
    warnOnce(
      `writes to more than ${maxAbandonedKeys} keys have an unknown outcome, so the oldest of them could still overwrite a later write to the same key; check the cluster's health`,
    );
    for (const key of [...sequences.keys()].slice(0, maxAbandonedKeys / 10)) sequences.delete(key);
  }

  has(access: KeyAccess): boolean {
    return this.sequences.size > 0 && this.sequences.has(accessKeyOf(access));
  }

  hasWriteBefore(call: Call): boolean {
    return this.sequences.size > 0 && writtenKeys(call).some((key) => this.sequences.has(key));
  }

  /** Notes that a call with `needsFence` has succeeded. */
  onFenced(call: Call): void {
    for (const key of writtenKeys(call)) {
      if ((this.sequences.get(key) ?? 0) < call.sequence) this.sequences.delete(key);
    }
  }
}
