/**
 * A window on the entries that one follower needs after its snapshot. The leader sends from it what its own log has
 * compacted. The host fills it from disk, and the follower's acknowledgements empty it.
 *
 * Invariant: a backlog starts with all entries up to the end of the leader's log, and ends with the leader's term. Every
 * later entry therefore has that term, and is never replaced.
 */
import { assert } from '../../base/index.js';
import { entryOverheadBytes, type RaftLog } from '../log.js';
import type { RaftEntry } from '../types.js';

export class FollowerBacklog {
  /** The memory that the entries take. */
  bytes = 0;
  private readonly entries: RaftEntry[] = [];
  private baseTerm: number;
  private readonly initialLastIndex: number;

  /** The follower holds the log up to `baseIndex`, or will once it has installed its snapshot. */
  constructor(
    public baseIndex: number,
    log: Readonly<RaftLog>,
    private readonly leaderTerm: number,
  ) {
    assert(log.lastTerm === leaderTerm, "a backlog must end with the leader's term");
    this.baseTerm = log.snapshotAt(baseIndex).term;
    this.initialLastIndex = log.lastIndex;
    this.append(log.slice(baseIndex + 1, log.lastIndex, Number.POSITIVE_INFINITY));
  }

  get lastIndex(): number {
    return this.baseIndex + this.entries.length;
  }

  /** The term of an entry of the leader's log, or undefined before `baseIndex`. */
  term(index: number): number | undefined {
    if (index > this.lastIndex) return this.leaderTerm;
    return index === this.baseIndex ? this.baseTerm : this.entries[index - this.baseIndex - 1]?.term;
  }

  /** Returns the entries of [from, to] that fit in `maxBytes` of data, but at least one. */
  slice(from: number, to: number, maxBytes: number): readonly RaftEntry[] {
    const slice: RaftEntry[] = [];
    for (let index = from, bytes = 0; index <= to; index++) {
      const entry = this.entries[index - this.baseIndex - 1] as RaftEntry;
      bytes += entry.data.length;
      if (bytes > maxBytes && index > from) break;
      slice.push(entry);
    }
    return slice;
  }

  /** Skips the entries that the follower acknowledged while they were being read. */
  append(entries: readonly RaftEntry[]): void {
    for (const entry of entries) {
      if (entry.index <= this.lastIndex) continue;
      assert(entry.index === this.lastIndex + 1, 'a backlog has no gaps');
      assert(
        entry.index <= this.initialLastIndex || entry.term === this.leaderTerm,
        "later entries are of the leader's term",
      );
      this.entries.push(entry);
      this.bytes += entry.data.length + entryOverheadBytes;
    }
  }

  /** Discards the entries up to `index`, which may lie beyond the last one. */
  advanceTo(index: number): void {
    if (index <= this.baseIndex) return;
    this.baseTerm = this.term(index) as number;
    for (const { data } of this.entries.splice(0, index - this.baseIndex))
      this.bytes -= data.length + entryOverheadBytes;
    this.baseIndex = index;
  }
}
