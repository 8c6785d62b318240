/**
 * What one shard holds of one bucket that has a bound. Every replica derives it, and it is in no log and on no disk.
 *
 * Invariant: once it is counted it is exact after every call that applies entries. It is what the engine held at one moment, and what
 * entries changed since.
 */
import { ringHash } from '../../../protocol/ring/index.js';
import type { Arc } from '../records/keys.js';
import { contentBytesOf, type StoredValue } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';

/** What a key counts for: its bytes, those of its value, and its older versions as they are stored. */
export const countedBytes = (key: Buffer, stored: StoredValue | undefined): number =>
  stored === undefined ? 0 : key.length + contentBytesOf(stored);

/** Told of each key that entries changed. */
export type TallyFollower = {
  /** `isRemoved`: only its versions are left. */
  noteWritten(
    written: { readonly key: Buffer; readonly revision: number; readonly bytes: number },
    isRemoved: boolean,
  ): void;
  noteGone(key: Buffer): void;
};

export class BucketTally {
  bytes = 0;
  keys = 0;
  /** The part of both that belongs to removed keys, of which only versions are left. */
  removedBytes = 0;
  removedKeys = 0;
  /** `waiting`: changes are not counted yet, since the engine is going to show them. `over`: it is kept no more. */
  state: 'waiting' | 'counting' | 'counted' | 'over' = 'waiting';
  follower: TallyFollower | undefined;
  /** The same of the upper half of the arc, so that writes need not wait for a count after a split in the middle. */
  upper: BucketTally | undefined;

  constructor(readonly arc: Arc) {}

  /** Gives it a new tally of the upper half of its arc, which the caller has to count. */
  renewUpper(): BucketTally {
    const { start, end } = this.arc;
    this.upper = new BucketTally({ start: Math.floor((start + end) / 2), end });
    return this.upper;
  }

  /** The tallies of both halves of a split; undefined where they have to be counted. */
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

  /** undefined: there was no such key, or there is none. */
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

  /** Adds one key, or takes it away. */
  count(bytes: number, isRemovedKey: boolean, sign: 1 | -1 = 1): void {
    this.bytes += sign * bytes;
    this.keys += sign;
    if (!isRemovedKey) return;
    this.removedBytes += sign * bytes;
    this.removedKeys += sign;
  }
}
