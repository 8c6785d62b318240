/**
 * Replays log records in write order to rebuild the state of each Raft group.
 *
 * Invariants:
 * 1. A record replaces what it contradicts: entries replace a suffix, and a base (Group, Snapshot, Release) replaces a
 *    prefix.
 * 2. Segments are deleted only from the front, so entries may appear before their base. Consistency is checked at the
 *    end.
 * 3. After damage, a group counts as intact again only if a later Group or Snapshot record discards its history.
 */
import { assertNever, noReplica, type ReplicaId, type ShardId } from '../../base/index.js';
import type { HardState, RaftEntry, SnapshotMetadata } from '../../raft/index.js';
import type { DecodedRecord } from './record.js';
import type { RecoveredGroup } from './types.js';

type GroupReplay = {
  replicaId: ReplicaId;
  snapshot: SnapshotMetadata | undefined;
  /** Its commit index is the highest one in any record. */
  hardState: HardState;
  entries: RaftEntry[];
  damage: string | undefined;
};

const noHardState: HardState = { currentTerm: 0, votedFor: noReplica, commitIndex: 0 };

/** The highest index known to be committed. Everything that a base covers is committed. */
const knownCommitOf = ({ hardState, snapshot }: GroupReplay): number =>
  Math.max(hardState.commitIndex, snapshot?.index ?? 0);

export class WalReplay {
  private readonly groups = new Map<ShardId, GroupReplay>();
  /** The first damage found. It also applies to groups that first appear after it. */
  damage: string | undefined;

  private getOrCreateGroup(shardId: ShardId): GroupReplay {
    let group = this.groups.get(shardId);
    if (group === undefined) {
      const { damage } = this;
      group = {
        replicaId: noReplica,
        snapshot: undefined,
        hardState: noHardState,
        entries: [],
        damage,
      };
      this.groups.set(shardId, group);
    }
    return group;
  }

  apply(record: DecodedRecord): void {
    const group = this.getOrCreateGroup(record.shardId);
    switch (record.type) {
      case 'Group':
        Object.assign(group, { hardState: noHardState, entries: [], damage: undefined });
        this.applyBase(group, record);
        break;
      case 'Snapshot':
        // Discards all earlier state, so that the result does not depend on how much of it was readable. A hard state
        // follows in the same batch.
        Object.assign(group, { hardState: noHardState, entries: [], damage: undefined });
        this.applyBase(group, record);
        break;
      case 'Release':
        this.applyBase(group, record);
        break;
      case 'Entries':
        this.applyEntries(group, record.entries);
        this.applyHardState(group, group.hardState, record.commitIndex);
        break;
      case 'HardState':
        this.applyHardState(group, record.hardState, group.hardState.commitIndex);
        break;
      case 'Tombstone':
        this.groups.delete(record.shardId);
        break;
      default:
        assertNever(record);
    }
  }

  private applyBase(
    group: GroupReplay,
    { replicaId, snapshot }: { replicaId: ReplicaId; snapshot: SnapshotMetadata },
  ): void {
    group.replicaId = replicaId;
    group.snapshot = snapshot;
    const firstKeptPosition = group.entries.findIndex((entry) => entry.index > snapshot.index);
    group.entries = firstKeptPosition < 0 ? [] : group.entries.slice(firstKeptPosition);
  }

  /** Both Entries and HardState records carry a commit index. It never decreases. */
  private applyHardState(group: GroupReplay, hardState: HardState, commitIndex: number): void {
    group.hardState = commitIndex > hardState.commitIndex ? { ...hardState, commitIndex } : hardState;
  }

  private applyEntries(group: GroupReplay, entries: readonly RaftEntry[]): void {
    const firstIndex = entries[0]?.index ?? 0;
    const logEntries = group.entries;
    const startIndex = logEntries[0]?.index ?? firstIndex;
    // After a gap, the entries in between were in a deleted segment or are lost. `result` decides which.
    if (firstIndex > startIndex + logEntries.length || firstIndex < startIndex) logEntries.length = 0;
    else logEntries.length = firstIndex - startIndex;
    for (const entry of entries) logEntries.push(entry);
    const baseIndex = group.snapshot?.index ?? 0;
    if (firstIndex <= baseIndex) group.entries = logEntries.filter((entry) => entry.index > baseIndex);
  }

  /** Notes that records are missing or unreadable at this point of the log. */
  markDamaged(description: string): void {
    this.damage ??= description;
    for (const group of this.groups.values()) group.damage ??= description;
  }

  result(): ReadonlyMap<ShardId, RecoveredGroup> {
    const recoveredGroups = new Map<ShardId, RecoveredGroup>();
    for (const [shardId, group] of this.groups) {
      const { replicaId, snapshot, hardState, entries } = group;
      const base = snapshot ?? {
        index: 0,
        term: 0,
        configuration: { voters: [], outgoing: [], learners: [], learnersNext: [] },
      };
      const lastIndex = entries[entries.length - 1]?.index ?? base.index;
      let { damage } = group;
      if (snapshot === undefined) damage ??= 'the first record of its log is missing';
      else if (entries.length > 0 && entries[0]?.index !== base.index + 1)
        damage ??= 'entries are missing at the start of its log';
      else if (lastIndex < knownCommitOf(group))
        damage ??= `the log ends at entry ${lastIndex}, but entry ${knownCommitOf(group)} was committed`;
      recoveredGroups.set(shardId, { shardId, replicaId, hardState, snapshot: base, entries, damage });
    }
    return recoveredGroups;
  }
}
