/**
 * A bounded cache of the latest changes of the watched buckets, for watchers that poll again a moment later. The oldest
 * changes are evicted first.
 */
import type { ChangeRingEntry } from '../../../storage/state-machine/index.js';

/** The cached changes of one shard. */
export type RecentShardChanges = {
  /** Every received change after this revision is in `changes`. */
  afterRevision: number;
  /** In revision order. The slots before `firstLiveIndex` have been evicted. */
  changes: (ChangeRingEntry | undefined)[];
  firstLiveIndex: number;
};

/** The memory that a change takes apart from its key and value. */
const changeOverheadBytes = 200;
const minCompactionLength = 256;

export const emptyRecentChanges = (afterRevision: number): RecentShardChanges => ({
  afterRevision,
  changes: [],
  firstLiveIndex: 0,
});

export class RecentChanges {
  private bytes = 0;
  /** The eviction queue: the shard of each cached change, oldest first. */
  private evictionQueue: RecentShardChanges[] = [];
  private evictionIndex = 0;

  constructor(private readonly maxBytes: () => number) {}

  add(shardCache: RecentShardChanges, change: ChangeRingEntry): void {
    shardCache.changes.push(change);
    this.evictionQueue.push(shardCache);
    this.bytes += bytesOf(change);
    const maxBytes = this.maxBytes();
    while (this.bytes > maxBytes) this.dropOldest();
  }

  private dropOldest(): void {
    const shardCache = this.evictionQueue[this.evictionIndex++] as RecentShardChanges;
    const change = shardCache.changes[shardCache.firstLiveIndex] as ChangeRingEntry;
    // The array is rarely compacted, and must not retain the value until then.
    shardCache.changes[shardCache.firstLiveIndex++] = undefined;
    shardCache.afterRevision = change.revision;
    this.bytes -= bytesOf(change);
    if (
      shardCache.firstLiveIndex >= minCompactionLength &&
      2 * shardCache.firstLiveIndex >= shardCache.changes.length
    ) {
      shardCache.changes = shardCache.changes.slice(shardCache.firstLiveIndex);
      shardCache.firstLiveIndex = 0;
    }
    if (this.evictionIndex >= minCompactionLength && 2 * this.evictionIndex >= this.evictionQueue.length) {
      this.evictionQueue = this.evictionQueue.slice(this.evictionIndex);
      this.evictionIndex = 0;
    }
  }
}

const bytesOf = ({ key, value }: ChangeRingEntry): number => changeOverheadBytes + key.length + (value?.length ?? 0);

const noChanges: readonly ChangeRingEntry[] = [];

/** The changes after `revision`, or undefined if some of them have been evicted. */
export function changesAfter(
  { afterRevision, changes, firstLiveIndex }: RecentShardChanges,
  revision: number,
): readonly ChangeRingEntry[] | undefined {
  if (revision < afterRevision) return undefined;
  let index = changes.length;
  while (index > firstLiveIndex && (changes[index - 1] as ChangeRingEntry).revision > revision) index--;
  return index === changes.length ? noChanges : (changes.slice(index) as ChangeRingEntry[]);
}
