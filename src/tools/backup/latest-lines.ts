/**
 * Which lines of a backup and of those that it builds on hold: of each key what was said last.
 *
 * Invariants:
 * 1. Backups are read from the newest to the oldest, each as a whole before the next: first its keys, then what is gone.
 * 2. Nothing holds that an older one has of a key which a newer one names, or of a part of the ring or a bucket that it has as a whole.
 */
import { append } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import { KeySet } from './key-set.js';
import type { Manifest, Whole } from './manifest.js';
import { keyIn, type Line } from './records.js';

export class LatestLines {
  private readonly known = new KeySet();
  private readonly buckets = new Set<number>();
  private readonly arcs: Whole['arcs'][number][] = [];
  private isNewest = true;

  /** `older`: backups that are still to be read after this one. */
  constructor(private older: number) {}

  /** Whether it holds. Ask once of each line. */
  take(line: Line): boolean {
    const key = keyIn(line);
    if (key === undefined || (this.isNewest && this.older === 0)) return true;
    const holds = this.isNewest || !this.isCovered(line.bucket, key);
    if (holds && this.older > 0) this.known.add(line.bucket, key);
    return holds;
  }

  /** What older ones say of the key does not count any more. False: that was so. */
  forget(line: Line): boolean {
    const key = keyIn(line);
    if (key === undefined || this.older === 0 || this.isCovered(line.bucket, key)) return false;
    this.known.add(line.bucket, key);
    return true;
  }

  private isCovered(bucket: number, key: Buffer): boolean {
    if (this.buckets.has(bucket)) return true;
    if (this.arcs.length > 0) {
      const ring = ringHash(key);
      if (this.arcs.some(([start, end]) => ring >= start && ring < end)) return true;
    }
    return this.known.has(bucket, key);
  }

  /** All of this backup was read. */
  next({ whole }: Pick<Manifest, 'whole'>): void {
    this.isNewest = false;
    this.older--;
    for (const id of whole?.buckets ?? []) this.buckets.add(id);
    append(this.arcs, whole?.arcs ?? []);
  }
}
