/**
 * Merges the layers of a backup chain: for each key, only the line in the newest layer counts.
 *
 * Invariants:
 * 1. Layers are read from newest to oldest, each completely before the next: first its keys, then its `gone` lines.
 * 2. A line is superseded if a newer layer names its key, or holds its ring range or bucket in full.
 */
import { append, toStoredKey } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { FullCopies, Manifest } from '../manifest.js';
import { KeySet } from './key-set.js';
import { type BackupLine, keyIn } from './line-format.js';

export class LatestLines {
  private readonly seenKeys = new KeySet();
  private readonly buckets = new Set<number>();
  private readonly coveredArcs: FullCopies['arcs'][number][] = [];
  private readonly orderedBuckets = new Map<number, Manifest['buckets'][number]>();
  private isNewestLayer = true;

  /** `olderLayerCount` is the number of layers still to be read after the current one. */
  constructor(private olderLayerCount: number) {}

  /** Whether the line is the latest for its key. Call it once per line. */
  acceptIfLatest(line: BackupLine): boolean {
    if (this.isNewestLayer && this.olderLayerCount === 0) return true;
    const key = keyIn(line);
    if (key === undefined) return true;
    const isLatest = this.isNewestLayer || !this.isSuperseded(line.bucket, key);
    if (isLatest && this.olderLayerCount > 0) this.seenKeys.add(line.bucket, key);
    return isLatest;
  }

  /**
   * Supersedes the key's lines in older layers. Returns false if they were already superseded, or if there are no older
   * layers.
   */
  supersede(line: BackupLine): boolean {
    const key = keyIn(line);
    if (key === undefined || this.olderLayerCount === 0 || this.isSuperseded(line.bucket, key)) return false;
    this.seenKeys.add(line.bucket, key);
    return true;
  }

  private isSuperseded(bucket: number, key: Buffer): boolean {
    if (this.buckets.has(bucket)) return true;
    if (this.coveredArcs.length > 0) {
      const ringPosition = ringHash(toStoredKey(this.orderedBuckets.get(bucket) ?? {}, key));
      if (this.coveredArcs.some(([start, end]) => ringPosition >= start && ringPosition < end)) return true;
    }
    return this.seenKeys.has(bucket, key);
  }

  /** Moves on to the next older layer, after the current one has been read completely. */
  nextLayer({ whole, buckets: layerBuckets = [] }: Pick<Manifest, 'whole'> & Partial<Pick<Manifest, 'buckets'>>): void {
    for (const bucket of layerBuckets) if (bucket.ordered === true) this.orderedBuckets.set(bucket.id, bucket);
    this.isNewestLayer = false;
    this.olderLayerCount--;
    for (const id of whole?.buckets ?? []) this.buckets.add(id);
    append(this.coveredArcs, whole?.arcs ?? []);
  }
}
