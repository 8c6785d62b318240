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
export const quotaBytesOf = (key: Buffer, stored: StoredValue | undefined): number =>
  stored === undefined ? 0 : key.length + contentBytesOf(stored);

/** Is notified of each key that entries change. */
export type TallyListener = {
  /** `isRemoved` means that only the key's history is left. */
  recordWrite(
    writtenKey: { readonly key: Buffer; readonly revision: number; readonly bytes: number },
    isRemoved: boolean,
  ): void;
  recordRemoval(key: Buffer): void;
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
  listener: TallyListener | undefined;
  /** No counted value expires before this time. Removals leave it too low until `beginExpirySearch` raises it. */
  earliestExpiryMs = Number.POSITIVE_INFINITY;
  private earliestExpirySinceSearchMs = Number.POSITIVE_INFINITY;
  /** The tally of the upper half of the arc, so that writes need not wait for a recount after a split in the middle. */
  upperHalfTally: BucketTally | undefined;

  constructor(readonly arc: Arc) {}

  /** Creates a new tally for the upper half of the arc, which the caller must count. */
  resetUpperHalfTally(): BucketTally {
    const { start, end } = this.arc;
    this.upperHalfTally = new BucketTally({ start: Math.floor((start + end) / 2), end });
    return this.upperHalfTally;
  }

  /** The tallies of the parent and the child of a split at `position`. Undefined if they must be recounted. */
  splitAt(position: number): readonly [lower: BucketTally, upper: BucketTally] | undefined {
    const { upperHalfTally } = this;
    if (this.state !== 'counted' || upperHalfTally?.state !== 'counted' || upperHalfTally.arc.start !== position)
      return undefined;
    const lowerTally = new BucketTally({ start: this.arc.start, end: position });
    lowerTally.state = 'counted';
    lowerTally.earliestExpiryMs = this.earliestExpiryMs;
    upperHalfTally.earliestExpiryMs = this.earliestExpiryMs;
    for (const field of ['bytes', 'keys', 'removedBytes', 'removedKeys'] as const)
      lowerTally[field] = this[field] - upperHalfTally[field];
    this.upperHalfTally = undefined;
    return [lowerTally, upperHalfTally];
  }

  end(): void {
    this.state = 'over';
    this.upperHalfTally?.end();
  }

  /** An undefined `previous` or `current` means that the key did not or does not exist. */
  recordChange(key: Buffer, previous: StoredValue | undefined, current: StoredValue | undefined): void {
    const bytes = quotaBytesOf(key, current);
    const bytesBefore = quotaBytesOf(key, previous);
    if (this.state === 'waiting' || (previous?.revision === current?.revision && bytes === bytesBefore)) return;
    if (this.upperHalfTally !== undefined && ringHash(key) >= this.upperHalfTally.arc.start)
      this.upperHalfTally.recordChange(key, previous, current);
    if (previous !== undefined) this.addKey(bytesBefore, isRemoved(previous), -1);
    if (current === undefined) this.listener?.recordRemoval(key);
    else {
      this.addKey(bytes, isRemoved(current));
      if (!isRemoved(current)) this.addExpiry(current.expiresAtMs);
      this.listener?.recordWrite({ key, revision: current.revision, bytes }, isRemoved(current));
    }
  }

  /** 0 stands for no expiry. */
  addExpiry(expiresAtMs: number): void {
    if (expiresAtMs === 0) return;
    this.earliestExpiryMs = Math.min(this.earliestExpiryMs, expiresAtMs);
    this.earliestExpirySinceSearchMs = Math.min(this.earliestExpirySinceSearchMs, expiresAtMs);
  }

  /** Returns a function that takes the earliest expiry which is left of the values that the shard has now. */
  beginExpirySearch(): (earliestLeftMs: number) => void {
    this.earliestExpirySinceSearchMs = Number.POSITIVE_INFINITY;
    return (earliestLeftMs) => {
      this.earliestExpiryMs = Math.min(earliestLeftMs, this.earliestExpirySinceSearchMs);
    };
  }

  /** Adds or subtracts one key. */
  addKey(bytes: number, isRemovedKey: boolean, sign: 1 | -1 = 1): void {
    this.bytes += sign * bytes;
    this.keys += sign;
    if (!isRemovedKey) return;
    this.removedBytes += sign * bytes;
    this.removedKeys += sign;
  }
}
