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
import type { Entry, HardState, SnapshotMetadata } from '../../raft/index.js';
import type { DecodedRecord } from './record.js';
import type { RecoveredGroup } from './types.js';

type GroupReplay = {
  replicaId: ReplicaId;
  snapshot: SnapshotMetadata | undefined;
  /** Its commit index is the highest one in any record. */
  hardState: HardState;
  entries: Entry[];
  damage: string | undefined;
};

const noHardState: HardState = { currentTerm: 0, votedFor: noReplica, commitIndex: 0 };

/** The highest index known to be committed. Everything that a base covers is committed. */
const knownCommitOf = ({ hardState, snapshot }: GroupReplay): number =>
  Math.max(hardState.commitIndex, snapshot?.index ?? 0);

/** More than the replicas of a node keep of their applied entries: together, and each at least. */
const keptBytes = 16 * 1024 * 1024;
const minKeptBytesOfGroup = 256 * 1024;

/**
 * Copies the last `bytes` of the entries, which an idle replica keeps indefinitely, out of their segments, so that those can be
 * freed. Copying all entries would leave as much memory with the C library, which does not return small allocations to the system.
 */
function detachLast(entries: Entry[], bytes: number): void {
  for (let at = entries.length - 1, left = bytes; at >= 0 && left >= 0; at--) {
    const entry = entries[at] as Entry;
    entries[at] = { ...entry, data: Buffer.from(entry.data) };
    left -= entry.data.length;
  }
}

export class Replay {
  private readonly groups = new Map<ShardId, GroupReplay>();
  /** The first damage found. It also applies to groups that first appear after it. */
  damage: string | undefined;

  private group(shardId: ShardId): GroupReplay {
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
    const group = this.group(record.shardId);
    switch (record.type) {
      case 'Group':
        Object.assign(group, { hardState: noHardState, entries: [], damage: undefined });
        this.base(group, record);
        break;
      case 'Snapshot':
        // Discards all earlier state, so that the result does not depend on how much of it was readable. A hard state
        // follows in the same batch.
        Object.assign(group, { hardState: noHardState, entries: [], damage: undefined });
        this.base(group, record);
        break;
      case 'Release':
        this.base(group, record);
        break;
      case 'Entries':
        this.entries(group, record.entries);
        this.hardState(group, group.hardState, record.commitIndex);
        break;
      case 'HardState':
        this.hardState(group, record.hardState, group.hardState.commitIndex);
        break;
      case 'Tombstone':
        this.groups.delete(record.shardId);
        break;
      default:
        assertNever(record);
    }
  }

  private base(
    group: GroupReplay,
    { replicaId, snapshot }: { replicaId: ReplicaId; snapshot: SnapshotMetadata },
  ): void {
    group.replicaId = replicaId;
    group.snapshot = snapshot;
    const kept = group.entries.findIndex((entry) => entry.index > snapshot.index);
    group.entries = kept < 0 ? [] : group.entries.slice(kept);
  }

  /** Both Entries and HardState records carry a commit index. It never decreases. */
  private hardState(group: GroupReplay, hardState: HardState, commitIndex: number): void {
    group.hardState = commitIndex > hardState.commitIndex ? { ...hardState, commitIndex } : hardState;
  }

  private entries(group: GroupReplay, entries: readonly Entry[]): void {
    const first = entries[0]?.index ?? 0;
    const known = group.entries;
    const start = known[0]?.index ?? first;
    // After a gap, the entries in between were in a deleted segment or are lost. `result` decides which.
    if (first > start + known.length || first < start) known.length = 0;
    else known.length = first - start;
    for (const entry of entries) known.push(entry);
    const base = group.snapshot?.index ?? 0;
    if (first <= base) group.entries = known.filter((entry) => entry.index > base);
  }

  /** Notes that records are missing or unreadable at this point of the log. */
  damaged(what: string): void {
    this.damage ??= what;
    for (const group of this.groups.values()) group.damage ??= what;
  }

  result(): ReadonlyMap<ShardId, RecoveredGroup> {
    const recovered = new Map<ShardId, RecoveredGroup>();
    for (const [shardId, group] of this.groups) {
      const { replicaId, snapshot, hardState, entries } = group;
      detachLast(entries, Math.max(minKeptBytesOfGroup, keptBytes / this.groups.size));
      const base = snapshot ?? {
        index: 0,
        term: 0,
        configuration: { voters: [], outgoing: [], learners: [], learnersNext: [] },
      };
      const last = entries[entries.length - 1]?.index ?? base.index;
      let { damage } = group;
      if (snapshot === undefined) damage ??= 'the first record of its log is missing';
      else if (entries.length > 0 && entries[0]?.index !== base.index + 1)
        damage ??= 'entries are missing at the start of its log';
      else if (last < knownCommitOf(group))
        damage ??= `the log ends at entry ${last}, but entry ${knownCommitOf(group)} was committed`;
      recovered.set(shardId, { shardId, replicaId, hardState, snapshot: base, entries, damage });
    }
    return recovered;
  }
}
