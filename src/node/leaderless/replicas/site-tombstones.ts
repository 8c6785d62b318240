/**
 * Tracks the keys of shared buckets that hold tombstones. These stay until every node of both sites has them, because
 * the other site may still hold the deleted values. Their ages are kept in memory only, so after a restart a
 * tombstone's age counts from when a scan finds it.
 */
import type { BucketId } from '../../../base/index.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import { keyNameOf, moveKeys, type ObjectKey } from './object-key.js';

type TrackedTombstoneKey = { readonly key: ObjectKey; readonly sinceMs: number };

/** The maximum number of tracked keys per replica. The next scan of the bucket finds the rest. */
const maxTrackedKeys = 50_000;

export class SiteTombstones {
  private readonly keys = new Map<string, TrackedTombstoneKey>();
  /** Set when a key could not be tracked because of `maxTrackedKeys`. */
  hasOverflowed = false;

  /** Records the key's new object, which restarts the age of its tombstones. */
  record(key: ObjectKey, { entries, context }: CrdtObject, nowMs: number): void {
    const name = keyNameOf(key);
    const hasTombstone = entries.some(({ isDeleted }) => isDeleted) || (entries.length === 0 && context.size > 0);
    this.keys.delete(name);
    if (!hasTombstone) return;
    if (this.keys.size < maxTrackedKeys) this.keys.set(name, { key, sinceMs: nowMs });
    else this.hasOverflowed = true;
  }

  /** Records an object that a scan found, unless its key is already tracked. */
  recordIfUntracked(key: ObjectKey, object: CrdtObject, nowMs: number): void {
    if (!this.keys.has(keyNameOf(key))) this.record(key, object, nowMs);
  }

  /** Moves the keys of a half that was split off to that half's own tracker. */
  transferTo(child: SiteTombstones, belongsToChild: (key: ObjectKey) => boolean): void {
    child.hasOverflowed = this.hasOverflowed;
    moveKeys(this.keys, child.keys, ({ key }) => belongsToChild(key));
  }

  /** The keys whose tombstones have not changed since before `timeMs`. */
  *keysOlderThan(bucketId: BucketId, timeMs: number): Generator<ObjectKey> {
    for (const { key, sinceMs } of this.keys.values()) if (key.bucketId === bucketId && sinceMs < timeMs) yield key;
  }

  isOlderThan(key: ObjectKey, timeMs: number): boolean {
    return (this.keys.get(keyNameOf(key))?.sinceMs ?? Number.POSITIVE_INFINITY) < timeMs;
  }
}
