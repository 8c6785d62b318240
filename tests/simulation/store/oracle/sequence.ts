/** The oracle's view of an ordered bucket: every version that it ever had, by revision, and which of them it still retains. */
import { Mark, type Version as StoredVersion } from '../../../../src/protocol/wire/index.js';
import { isLeased } from '../workloads/keys.js';

export type SequenceEntry = Required<Omit<StoredVersion, 'value' | 'isCreate' | 'ownTtlMs' | 'afterGap'>> & {
  readonly key: string;
  /** Undefined for a marker. */
  readonly value: string | undefined;
  readonly expiresAtMs: number;
  readonly origin: 'write' | 'replay' | 'restore';
  /** The index of the log entry that wrote it. */
  readonly index: number;
};

export class OracleSequence {
  /** What the bucket's stored keys begin with. Empty if the bucket is not ordered, or was never written. */
  prefix: Buffer = Buffer.alloc(0);
  /** The entry with the highest revision. */
  newest: SequenceEntry | undefined;
  /** Whether a key has ever lost all its versions. */
  hasDeletedRecord = false;
  private entries = new Map<number, SequenceEntry>();
  /** For each revision that is no longer retained, the index of the log entry that dropped it. */
  private dropIndexes = new Map<number, number>();
  /** For each revision that a restore or a recovery made the bucket leap to, the index of that log entry. */
  private leapIndexes = new Map<number, number>();
  /** Likewise for the revisions that a copy has skipped to. */
  private skipIndexes = new Map<number, number>();
  private skippedTo = 0;

  get floor(): number {
    return Math.max(0, ...this.leapIndexes.keys());
  }

  /** The bucket's next write must take the revision after this one. */
  get revision(): number {
    return Math.max(this.newest?.revision ?? 0, this.floor, this.skippedTo);
  }

  get all(): readonly SequenceEntry[] {
    return [...this.entries.values()];
  }

  get retained(): readonly SequenceEntry[] {
    return this.all.filter(({ revision }) => this.retains(revision));
  }

  entryAt(revision: number): SequenceEntry | undefined {
    return this.entries.get(revision);
  }

  retains(revision: number): boolean {
    return this.entries.has(revision) && !this.dropIndexes.has(revision);
  }

  /** Whether the entry is one of this sequence, or the marker that stands for a leased value in a mirror. */
  isSourceOf({ revision, key, writtenAtMs, kind, mark, value }: SequenceEntry): boolean {
    const ownEntry = this.entryAt(revision);
    if (ownEntry?.key !== key || ownEntry.writtenAtMs !== writtenAtMs) return false;
    if (isLeased(key) && ownEntry.value !== undefined && value === undefined) return mark === Mark.Transient;
    return ownEntry.kind === kind && ownEntry.mark === mark && ownEntry.value === value;
  }

  /** Newest first. */
  retainedOf(key: string): readonly SequenceEntry[] {
    return this.all
      .filter((entry) => entry.key === key && this.retains(entry.revision))
      .sort((a, b) => b.revision - a.revision);
  }

  add(entry: SequenceEntry): void {
    this.entries.set(entry.revision, entry);
    if (entry.revision > (this.newest?.revision ?? 0)) this.newest = entry;
  }

  drop(revision: number, index: number): void {
    this.dropIndexes.set(revision, index);
  }

  leap(floor: number, index: number): void {
    if (floor > this.floor) this.leapIndexes.set(floor, index);
  }

  skip(revision: number, index: number): void {
    if (revision <= this.revision) return;
    this.skipIndexes.set(revision, index);
    this.skippedTo = revision;
  }

  /** A copy with the changes of the log entries up to this index. */
  copyUpTo(lastIndex = Number.POSITIVE_INFINITY): OracleSequence {
    const copy = new OracleSequence();
    copy.prefix = this.prefix;
    copy.hasDeletedRecord = this.hasDeletedRecord;
    for (const entry of this.entries.values()) if (entry.index <= lastIndex) copy.add(entry);
    copy.dropIndexes = new Map([...this.dropIndexes].filter(([, index]) => index <= lastIndex));
    copy.leapIndexes = new Map([...this.leapIndexes].filter(([, index]) => index <= lastIndex));
    for (const [revision, index] of this.skipIndexes) if (index <= lastIndex) copy.skip(revision, index);
    return copy;
  }
}
