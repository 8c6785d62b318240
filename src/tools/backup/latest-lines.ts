/**
 * Merges the layers of a backup chain: for each key, only the line in the newest layer counts.
 *
 * Invariants:
 * 1. Layers are read from newest to oldest, each completely before the next: first its keys, then its `gone` lines.
 * 2. A line is superseded if a newer layer names its key, or holds its ring range or bucket in full.
 */
import { append, storedKeyIn } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import { KeySet } from './key-set.js';
import type { Manifest, Whole } from './manifest.js';
import { keyIn, type Line } from './records.js';

export class LatestLines {
  private readonly known = new KeySet();
  private readonly buckets = new Set<number>();
  private readonly arcs: Whole['arcs'][number][] = [];
  private readonly ordered = new Map<number, Manifest['buckets'][number]>();
  private isNewest = true;

  /** `older` is the number of layers still to be read after the current one. */
  constructor(private older: number) {}

  /** Whether the line is the latest for its key. Call it once per line. */
  take(line: Line): boolean {
    if (this.isNewest && this.older === 0) return true;
    const key = keyIn(line);
    if (key === undefined) return true;
    const holds = this.isNewest || !this.isCovered(line.bucket, key);
    if (holds && this.older > 0) this.known.add(line.bucket, key);
    return holds;
  }

  /**
   * Supersedes the key's lines in older layers. Returns false if they were already superseded, or if there are no older
   * layers.
   */
  forget(line: Line): boolean {
    const key = keyIn(line);
    if (key === undefined || this.older === 0 || this.isCovered(line.bucket, key)) return false;
    this.known.add(line.bucket, key);
    return true;
  }

  private isCovered(bucket: number, key: Buffer): boolean {
    if (this.buckets.has(bucket)) return true;
    if (this.arcs.length > 0) {
      const ring = ringHash(storedKeyIn(this.ordered.get(bucket) ?? {}, key));
      if (this.arcs.some(([start, end]) => ring >= start && ring < end)) return true;
    }
    return this.known.has(bucket, key);
  }

  /** Moves on to the next older layer, after the current one has been read completely. */
  next({ whole, buckets = [] }: Pick<Manifest, 'whole'> & Partial<Pick<Manifest, 'buckets'>>): void {
    for (const bucket of buckets) if (bucket.ordered === true) this.ordered.set(bucket.id, bucket);
    this.isNewest = false;
    this.older--;
    for (const id of whole?.buckets ?? []) this.buckets.add(id);
    append(this.arcs, whole?.arcs ?? []);
  }
}
