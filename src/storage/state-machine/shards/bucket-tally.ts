/**
 * The size and the key count of one bucket with a quota in one shard. Every replica derives it; it is neither logged
 * nor stored.
 *
 * Invariant: once counted, the tally is exact after every call that applies entries. It is the engine's content at one
 * moment plus the changes of later entries.
 */
import { ringHash } from '../../../protocol/ring/index.js';
import type { Arc } from '../records/keys.js';
import { contentBytesOf, type StoredValue } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';

/** What a key counts towards the quota: the size of the key, its value and its stored history. */
export const countedBytes = (key: Buffer, stored: StoredValue | undefined): number =>
  stored === undefined ? 0 : key.length + contentBytesOf(stored);

/** Is notified of each key that entries change. */
export type TallyFollower = {
  /** `isRemoved` means that only the key's history is left. */
  noteWritten(
    written: { readonly key: Buffer; readonly revision: number; readonly bytes: number },
    isRemoved: boolean,
  ): void;
  noteGone(key: Buffer): void;
};

export class BucketTally {
  bytes = 0;
  keys = 0;
  /** The part of `bytes` and `keys` that belongs to removed keys, of which only the history is left. */
  removedBytes = 0;
  removedKeys = 0;
  /**
   * While `waiting`, changes are not counted, because the scan of the engine will include them. `over` means that the
   * tally is no longer maintained.
   */
  state: 'waiting' | 'counting' | 'counted' | 'over' = 'waiting';
  follower: TallyFollower | undefined;
  /** The tally of the upper half of the arc, so that writes need not wait for a recount after a split in the middle. */
  upper: BucketTally | undefined;

  constructor(readonly arc: Arc) {}

  /** Creates a new tally for the upper half of the arc, which the caller must count. */
  renewUpper(): BucketTally {
    const { start, end } = this.arc;
    this.upper = new BucketTally({ start: Math.floor((start + end) / 2), end });
    return this.upper;
  }

  /** The tallies of both halves of a split at `position`. Undefined if they must be recounted. */
  halvesAt(position: number): readonly [lower: BucketTally, upper: BucketTally] | undefined {
    const { upper } = this;
    if (this.state !== 'counted' || upper?.state !== 'counted' || upper.arc.start !== position) return undefined;
    const lower = new BucketTally({ start: this.arc.start, end: position });
    lower.state = 'counted';
    for (const sum of ['bytes', 'keys', 'removedBytes', 'removedKeys'] as const) lower[sum] = this[sum] - upper[sum];
    this.upper = undefined;
    return [lower, upper];
  }

  end(): void {
    this.state = 'over';
    this.upper?.end();
  }

  /** An undefined `before` or `after` means that the key did not or does not exist. */
  noteChange(key: Buffer, before: StoredValue | undefined, after: StoredValue | undefined): void {
    const bytes = countedBytes(key, after);
    const bytesBefore = countedBytes(key, before);
    if (this.state === 'waiting' || (before?.revision === after?.revision && bytes === bytesBefore)) return;
    if (this.upper !== undefined && ringHash(key) >= this.upper.arc.start) this.upper.noteChange(key, before, after);
    if (before !== undefined) this.count(bytesBefore, isRemoved(before), -1);
    if (after === undefined) this.follower?.noteGone(key);
    else {
      this.count(bytes, isRemoved(after));
      this.follower?.noteWritten({ key, revision: after.revision, bytes }, isRemoved(after));
    }
  }

  /** Adds or subtracts one key. */
  count(bytes: number, isRemovedKey: boolean, sign: 1 | -1 = 1): void {
    this.bytes += sign * bytes;
    this.keys += sign;
    if (!isRemovedKey) return;
    this.removedBytes += sign * bytes;
    this.removedKeys += sign;
  }
}
