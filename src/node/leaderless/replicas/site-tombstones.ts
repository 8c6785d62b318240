/**
 * Keys of shared buckets that are deleted, and say so still: another site may have them. They go once every node of both sites has had that. Since
 * when each says it is remembered in memory: what an earlier life left counts from when it is found.
 */
import type { BucketId } from '../../../base/index.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import { nameOf, type ObjectKey } from './object-key.js';

type Kept = { readonly key: ObjectKey; readonly sinceMs: number };

/** Of a copy; others are found when the bucket is next looked through. */
const maxKept = 50_000;

export class SiteTombstones {
  private readonly keys = new Map<string, Kept>();
  /** Some found no room. */
  isFull = false;

  /** The key holds this from now on. */
  note(key: ObjectKey, { entries, context }: CrdtObject, nowMs: number): void {
    const name = nameOf(key);
    const isSaid = entries.some(({ isDeleted }) => isDeleted) || (entries.length === 0 && context.size > 0);
    this.keys.delete(name);
    if (!isSaid) return;
    if (this.keys.size < maxKept) this.keys.set(name, { key, sinceMs: nowMs });
    else this.isFull = true;
  }

  /** One that was found lying there. */
  noteFound(key: ObjectKey, object: CrdtObject, nowMs: number): void {
    if (!this.keys.has(nameOf(key))) this.note(key, object, nowMs);
  }

  /** Those that have said the same since before. */
  *before(bucketId: BucketId, timeMs: number): Generator<ObjectKey> {
    for (const { key, sinceMs } of this.keys.values()) if (key.bucketId === bucketId && sinceMs < timeMs) yield key;
  }

  isBefore(key: ObjectKey, timeMs: number): boolean {
    return (this.keys.get(nameOf(key))?.sinceMs ?? Number.POSITIVE_INFINITY) < timeMs;
  }
}
