/**
 * The in-memory Raft log: the entries after the snapshot, and the committed, applied, persisted and handed-out indexes.
 *
 * Invariants, asserted after each change that could break them:
 * 1. snapshot.index <= applied <= committed <= last index, and `committed` and `applied` never decrease. While a
 *    snapshot is being installed (`installingSnapshotIndex`), `applied` and `persisted` may be below its index.
 * 2. handedToApplyIndex <= persisted <= handedToWriteIndex <= last index.
 * 3. No entry at or below `committed` is ever replaced.
 * 4. `configurations` holds the snapshot's configuration and then every configuration entry of the log, ascending by
 *    index. The last of them is `configuration`.
 * 5. The oldest entries may be packed (`PackedEntries`), and all of those are applied and durable. `entries` holds the
 *    rest.
 */
import { assert, pushOrCreate, withoutFirst } from '../base/index.js';
import { decodeConfiguration } from './configuration.js';
import { PackedEntries } from './packed-entries.js';
import {
  type Configuration,
  EntryType,
  type RaftEntry,
  type RaftInitialState,
  type SnapshotMetadata,
} from './types.js';

/** The approximate memory overhead of an entry, excluding its data. */
export const entryOverheadBytes = 96;

/**
 * A batch of entries handed to the host for writing. `intactIndex` is the last of them that has not been replaced since.
 * What the batch wrote beyond that is no longer part of this log.
 */
type PendingWrite = { readonly lastIndex: number; readonly lastTerm: number; intactIndex: number };

const noEntries: readonly RaftEntry[] = [];

type IndexedConfiguration = { readonly index: number; readonly configuration: Configuration };

export class RaftLog {
  readonly packedEntries = new PackedEntries();
  private entries: RaftEntry[];
  /** The total data size of all entries in the log, packed or not. */
  private totalDataBytes: number;
  private snapshot: SnapshotMetadata;
  private configurations: IndexedConfiguration[];
  /** The configuration in force: that of the newest configuration entry, committed or not (thesis §4.1). */
  configuration: Configuration;
  committed: number;
  applied: number;
  /** The last index that is durable on this node, as an entry or in a snapshot. */
  persisted: number;
  /** The last index handed to the host for writing. */
  handedToWriteIndex: number;
  /** The last index handed to the host for applying. */
  handedToApplyIndex: number;
  /** The index of the snapshot that the host is installing and that is not durable yet, or 0 if there is none. */
  installingSnapshotIndex = 0;
  /** The writes in flight, in the order they were handed out. */
  private pendingWrites: PendingWrite[] = [];

  constructor(initial: RaftInitialState) {
    this.snapshot = initial.snapshot;
    this.entries = [...initial.entries];
    this.totalDataBytes = this.dataBytes(this.firstIndex, this.lastIndex);
    this.configurations = [{ index: initial.snapshot.index, configuration: initial.snapshot.configuration }];
    this.configuration = initial.snapshot.configuration;
    for (const entry of this.entries) this.trackConfiguration(entry);
    this.committed = Math.max(initial.hardState.commitIndex, initial.snapshot.index);
    this.applied = initial.appliedIndex;
    this.handedToApplyIndex = initial.appliedIndex;
    this.persisted = this.lastIndex;
    this.handedToWriteIndex = this.lastIndex;
    assert(this.applied >= this.snapshot.index, 'the applied index must not be below the snapshot index');
    assert(this.applied <= this.committed, 'only committed entries are applied');
    assert(this.committed <= this.lastIndex, 'a committed entry is in the log');
  }

  /** Checks invariants 1, 2, 4 and 5 in constant time. */
  private assertInvariants(): void {
    const { applied, committed, persisted, lastIndex } = this;
    assert(
      applied <= this.handedToApplyIndex && this.handedToApplyIndex <= committed,
      'only committed entries are applied',
    );
    assert(committed <= lastIndex, 'a committed entry is in the log');
    assert(persisted <= this.handedToWriteIndex, 'only entries that were handed out can be durable');
    assert(this.handedToWriteIndex <= lastIndex, 'an entry that was handed out is in the log');
    assert(
      this.installingSnapshotIndex > 0 || this.handedToApplyIndex <= persisted,
      'only durable entries are applied',
    );
    assert(
      this.installingSnapshotIndex > 0 || this.lastPackedIndex <= Math.min(applied, persisted),
      'packed and discarded entries are applied and durable',
    );
    assert(this.configurations[0]?.index === this.snapshot.index, "the oldest configuration is the snapshot's");
    assert(this.configuration === this.newestConfiguration.configuration, 'the newest configuration is in force');
  }

  /** The first index that has not been compacted. */
  get firstIndex(): number {
    return this.snapshot.index + 1;
  }

  get lastIndex(): number {
    return this.lastPackedIndex + this.entries.length;
  }

  /** The last index that is packed or compacted. */
  private get lastPackedIndex(): number {
    return this.snapshot.index + this.packedEntries.count;
  }

  get lastTerm(): number {
    return this.entries[this.entries.length - 1]?.term ?? (this.term(this.lastPackedIndex) as number);
  }

  /** The term of the entry at `index`; undefined when it is not (or no longer) known. */
  term(index: number): number | undefined {
    const { lastPackedIndex } = this;
    if (index > lastPackedIndex) return this.entries[index - lastPackedIndex - 1]?.term;
    if (index > this.snapshot.index) return this.packedEntries.term(index - this.firstIndex);
    return index === this.snapshot.index ? this.snapshot.term : undefined;
  }

  private get newestConfiguration(): IndexedConfiguration {
    return this.configurations[this.configurations.length - 1] as IndexedConfiguration;
  }

  /** The index of the entry that `configuration` came from. */
  get configurationIndex(): number {
    return this.newestConfiguration.index;
  }

  get isConfigurationCommitted(): boolean {
    return this.configurationIndex <= this.committed;
  }

  /** The configuration in force at an index that is still in the log, or the snapshot's. */
  configurationAt(index: number): Configuration {
    for (let position = this.configurations.length - 1; position > 0; position--) {
      const configurationEntry = this.configurations[position] as IndexedConfiguration;
      if (configurationEntry.index <= index) return configurationEntry.configuration;
    }
    return (this.configurations[0] as IndexedConfiguration).configuration;
  }

  /** The metadata of a snapshot at an applied index. */
  snapshotAt(index: number): SnapshotMetadata {
    const term = this.term(index);
    assert(term !== undefined && index <= this.applied, 'a snapshot must be at an applied index whose term is known');
    return { index, term, configuration: this.configurationAt(index) };
  }

  get snapshotMetadata(): SnapshotMetadata {
    return this.snapshot;
  }

  /** Returns the entries of [from, to] that fit in `maxBytes` of data, but at least one. */
  slice(from: number, to: number, maxBytes: number): readonly RaftEntry[] {
    let bytes = 0;
    let end = from;
    for (; end <= to; end++) {
      bytes += this.dataBytesAt(end);
      if (bytes > maxBytes && end > from) break;
    }
    const { lastPackedIndex, firstIndex } = this;
    if (from > lastPackedIndex) return this.entries.slice(from - lastPackedIndex - 1, end - lastPackedIndex - 1);
    const entries: RaftEntry[] = [];
    for (let index = from; index < Math.min(end, lastPackedIndex + 1); index++) {
      entries.push(this.packedEntries.entry(index - firstIndex, index));
    }
    return end > lastPackedIndex + 1 ? [...entries, ...this.entries.slice(0, end - lastPackedIndex - 1)] : entries;
  }

  append(entry: RaftEntry): void {
    assert(entry.index === this.lastIndex + 1, 'the log has no gaps');
    this.entries.push(entry);
    this.totalDataBytes += entry.data.length;
    this.trackConfiguration(entry);
  }

  /** Deletes the entries from `index` on, because they conflict with the leader's (Raft §5.3). */
  truncateFrom(index: number): void {
    assert(index > this.committed, 'a committed entry is never replaced');
    this.totalDataBytes -= this.dataBytes(index, this.lastIndex);
    this.entries.length = index - this.lastPackedIndex - 1;
    this.persisted = Math.min(this.persisted, index - 1);
    this.handedToWriteIndex = Math.min(this.handedToWriteIndex, index - 1);
    for (const write of this.pendingWrites) write.intactIndex = Math.min(write.intactIndex, index - 1);
    while (this.newestConfiguration.index >= index) this.configurations.pop();
    this.configuration = this.newestConfiguration.configuration;
    this.assertInvariants();
  }

  /**
   * Appends the leader's entries after a point where the logs match. Skips entries that are already present and
   * replaces conflicting ones.
   */
  mergeEntries(entries: readonly RaftEntry[]): void {
    for (let position = 0; position < entries.length; position++) {
      const entry = entries[position] as RaftEntry;
      const existingTerm = this.term(entry.index);
      if (existingTerm === entry.term || entry.index <= this.snapshot.index) continue;
      if (existingTerm !== undefined) this.truncateFrom(entry.index);
      for (; position < entries.length; position++) this.append(entries[position] as RaftEntry);
    }
  }

  /** Whether a log with this last entry is at least as up to date as this one (Raft §5.4.1). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  commitTo(index: number): boolean {
    if (index <= this.committed) return false;
    assert(index <= this.lastIndex, () => `commit ${index} lies beyond the end of the log, ${this.lastIndex}`);
    this.committed = index;
    return true;
  }

  /** Replaces the whole log with a snapshot. */
  restore(snapshot: SnapshotMetadata): void {
    assert(snapshot.index > this.committed, 'a snapshot must be ahead of the commit index');
    this.persisted = Math.min(this.persisted, this.committed);
    for (const write of this.pendingWrites) write.intactIndex = 0;
    this.snapshot = snapshot;
    this.packedEntries.clear();
    this.entries = [];
    this.totalDataBytes = 0;
    this.configurations = [{ index: snapshot.index, configuration: snapshot.configuration }];
    this.configuration = snapshot.configuration;
    this.committed = snapshot.index;
    this.handedToWriteIndex = snapshot.index;
    this.handedToApplyIndex = snapshot.index;
    this.installingSnapshotIndex = snapshot.index;
    this.assertInvariants();
  }

  /** A snapshot was installed and is durable. */
  onSnapshotInstalled(index: number): void {
    assert(index <= this.committed, 'only a snapshot that was handed out is installed');
    this.persisted = Math.max(this.persisted, index);
    this.applied = Math.max(this.applied, index);
    if (index >= this.installingSnapshotIndex) this.installingSnapshotIndex = 0;
    this.assertInvariants();
  }

  /** Hands out the entries that the host has to persist. */
  takeEntriesToPersist(): readonly RaftEntry[] {
    if (this.handedToWriteIndex >= this.lastIndex) return noEntries;
    const entries = this.slice(this.handedToWriteIndex + 1, this.lastIndex, Number.POSITIVE_INFINITY);
    this.handedToWriteIndex = this.lastIndex;
    this.pendingWrites = pushOrCreate(this.pendingWrites, {
      lastIndex: this.lastIndex,
      lastTerm: this.lastTerm,
      intactIndex: this.lastIndex,
    });
    return entries;
  }

  /**
   * Records that the write ending with (index, term) is durable, and every earlier write too. Returns whether
   * `persisted` advanced.
   *
   * (index, term) alone does not identify a state of the disk: the same entry may have been written, replaced and
   * handed out again, with the replacement still to reach the disk in between (tests/unit/pitfalls.md 12). Writes
   * are therefore matched in order, and a write does not count for entries that were replaced since.
   */
  markPersisted(index: number, term: number): boolean {
    let durableIndex = this.persisted;
    for (let position = 0; position < this.pendingWrites.length; position++) {
      const write = this.pendingWrites[position] as PendingWrite;
      durableIndex = Math.max(durableIndex, write.intactIndex);
      if (write.lastIndex !== index || write.lastTerm !== term) continue;
      this.pendingWrites = withoutFirst(this.pendingWrites, position + 1);
      const hasAdvanced = durableIndex > this.persisted;
      this.persisted = durableIndex;
      this.assertInvariants();
      return hasAdvanced;
    }
    return false;
  }

  /** Hands out the entries that can be applied: those that are committed and locally durable. */
  takeEntriesToApply(): readonly RaftEntry[] {
    const lastApplicable = this.applicableIndex;
    if (this.handedToApplyIndex >= lastApplicable) return noEntries;
    const entries = this.slice(this.handedToApplyIndex + 1, lastApplicable, Number.POSITIVE_INFINITY);
    this.handedToApplyIndex = lastApplicable;
    this.assertInvariants();
    return entries;
  }

  get applicableIndex(): number {
    return Math.min(this.committed, this.persisted);
  }

  appliedTo(index: number): void {
    assert(index <= this.handedToApplyIndex, 'only entries that were handed out can be applied');
    this.applied = Math.max(this.applied, index);
  }

  /** The total data size of the entries of [from, to]. */
  dataBytes(from: number, to: number): number {
    let bytes = 0;
    for (let index = from; index <= to; index++) bytes += this.dataBytesAt(index);
    return bytes;
  }

  private dataBytesAt(index: number): number {
    const { lastPackedIndex } = this;
    if (index <= lastPackedIndex) return this.packedEntries.dataBytesOf(index - this.firstIndex);
    return (this.entries[index - lastPackedIndex - 1] as RaftEntry).data.length;
  }

  /**
   * Moves the entries up to `index` into `packedEntries`. They remain in the log, but reading them makes a copy, so this is
   * for entries that are unlikely to be needed.
   */
  pack(index: number): void {
    assert(index <= this.applied && index <= this.persisted, 'only applied and durable entries can be packed');
    const count = index - this.lastPackedIndex;
    for (let position = 0; position < count; position++) this.packedEntries.push(this.entries[position] as RaftEntry);
    if (count > 0) this.entries = this.entries.slice(count);
    this.assertInvariants();
  }

  /** Discards the entries up to `index`. */
  compact(index: number): void {
    if (index <= this.snapshot.index) return;
    assert(index <= this.applied && index <= this.persisted, 'only applied and durable entries can be discarded');
    const snapshot = this.snapshotAt(index);
    this.totalDataBytes -= this.dataBytes(this.firstIndex, index);
    const packedCount = Math.min(index - this.snapshot.index, this.packedEntries.count);
    if (index > this.lastPackedIndex) this.entries = this.entries.slice(index - this.lastPackedIndex);
    this.packedEntries.dropFirst(packedCount);
    this.configurations = [
      { index, configuration: snapshot.configuration },
      ...this.configurations.filter((configurationEntry) => configurationEntry.index > index),
    ];
    this.snapshot = snapshot;
    this.assertInvariants();
  }

  /** The data of all entries in memory. */
  get allDataBytes(): number {
    return this.totalDataBytes;
  }

  /** Returns the first index from which the entries take at most `maxBytes`, including their overhead. */
  indexForTrailingBytes(maxBytes: number): number {
    let index = this.firstIndex;
    let bytes = this.totalDataBytes + entryOverheadBytes * (this.lastIndex - index + 1);
    for (; bytes > maxBytes; index++) bytes -= this.dataBytesAt(index) + entryOverheadBytes;
    return index;
  }

  private trackConfiguration(entry: RaftEntry): void {
    if (entry.type !== EntryType.Configuration) return;
    this.configuration = decodeConfiguration(entry.data);
    this.configurations.push({ index: entry.index, configuration: this.configuration });
  }
}
