/** The last changes that a node was told of its watched buckets, for watchers that ask again a moment later. Bounded: the oldest go. */
import type { Change } from '../../storage/state-machine/index.js';

/** Of one shard. */
export type Recent = {
  /** Everything after this revision is in `changes`, as far as it was told. */
  from: number;
  /** In order; those before `start` are gone. */
  changes: (Change | undefined)[];
  start: number;
};

/** Of a change, beside its key and value. */
const overheadBytes = 200;
const compactEvery = 256;

export const noneRecent = (from: number): Recent => ({ from, changes: [], start: 0 });

export class RecentChanges {
  private bytes = 0;
  /** Whose change is the next to go. */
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
    // The array is compacted seldom, and must not keep the value until then.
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

/** Those after a revision; undefined: some are gone. */
export function changesAfter({ from, changes, start }: Recent, revision: number): readonly Change[] | undefined {
  if (revision < from) return undefined;
  let at = changes.length;
  while (at > start && (changes[at - 1] as Change).revision > revision) at--;
  return at === changes.length ? none : (changes.slice(at) as Change[]);
}
