/**
 * A bounded cache of the latest changes of the watched buckets, for watchers that poll again a moment later. The oldest
 * changes are evicted first.
 */
import type { Change } from '../../storage/state-machine/index.js';

/** The cached changes of one shard. */
export type Recent = {
  /** Every received change after this revision is in `changes`. */
  from: number;
  /** In revision order. The slots before `start` have been evicted. */
  changes: (Change | undefined)[];
  start: number;
};

/** The memory that a change takes apart from its key and value. */
const overheadBytes = 200;
const compactEvery = 256;

export const noneRecent = (from: number): Recent => ({ from, changes: [], start: 0 });

export class RecentChanges {
  private bytes = 0;
  /** The eviction queue: the shard of each cached change, oldest first. */
  private order: Recent[] = [];
  private next = 0;

  constructor(private readonly maxBytes: () => number) {}

  add(recent: Recent, change: Change): void {
    recent.changes.push(change);
    this.order.push(recent);
    this.bytes += bytesOf(change);
    const maxBytes = this.maxBytes();
    while (this.bytes > maxBytes) this.dropOldest();
  }

  private dropOldest(): void {
    const recent = this.order[this.next++] as Recent;
    const change = recent.changes[recent.start] as Change;
    // The array is rarely compacted, and must not retain the value until then.
    recent.changes[recent.start++] = undefined;
    recent.from = change.revision;
    this.bytes -= bytesOf(change);
    if (recent.start >= compactEvery && 2 * recent.start >= recent.changes.length) {
      recent.changes = recent.changes.slice(recent.start);
      recent.start = 0;
    }
    if (this.next >= compactEvery && 2 * this.next >= this.order.length) {
      this.order = this.order.slice(this.next);
      this.next = 0;
    }
  }
}

const bytesOf = ({ key, value }: Change): number => overheadBytes + key.length + (value?.length ?? 0);

const none: readonly Change[] = [];

/** The changes after `revision`, or undefined if some of them have been evicted. */
export function changesAfter({ from, changes, start }: Recent, revision: number): readonly Change[] | undefined {
  if (revision < from) return undefined;
  let at = changes.length;
  while (at > start && (changes[at - 1] as Change).revision > revision) at--;
  return at === changes.length ? none : (changes.slice(at) as Change[]);
}
