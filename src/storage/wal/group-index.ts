/**
 * Tracks which log segments each Raft group still needs.
 *
 * Invariant: a group needs the segments of its newest base record (Group, Snapshot or Release), of its newest hard
 * state, and of every record that holds an entry after its base. Records that are not written yet count as being in the
 * current segment.
 */
import { assert, noReplica, type ReplicaId, type ShardId } from '../../base/index.js';
import type { HardState, RaftEntry, SnapshotMetadata } from '../../raft/index.js';
import type { RecoveredGroup } from './types.js';

/** Entries [first, last] are in this segment. */
type Extent = { segment: number; readonly firstIndex: number; lastIndex: number };

type GroupSegmentUsage = {
  replicaId: ReplicaId;
  /** Its commit index is the highest one known, which may come from a later Entries record. */
  hardState: { -readonly [Field in keyof HardState]: HardState[Field] };
  baseIndex: number;
  baseSegment: number;
  hardStateSegment: number;
  extents: Extent[];
};

/** The segment number of a record that is not written yet. */
const unwrittenSegment = Number.POSITIVE_INFINITY;
const noHardState: HardState = { currentTerm: 0, votedFor: noReplica, commitIndex: 0 };

export class GroupSegmentTracker {
  private readonly groups = new Map<ShardId, GroupSegmentUsage>();
  private dirtyGroups = new Set<GroupSegmentUsage>();

  constructor(recoveredGroups: ReadonlyMap<ShardId, RecoveredGroup>, oldestNeeded: ReadonlyMap<ShardId, number>) {
    for (const [shardId, group] of recoveredGroups) {
      // Recovery does not keep the segment of each record, so the group's oldest segment stands for all of them until
      // it is released.
      const segment = oldestNeeded.get(shardId) ?? 0;
      const lastIndex = group.entries[group.entries.length - 1]?.index;
      this.groups.set(shardId, {
        replicaId: group.replicaId,
        hardState: { ...group.hardState },
        baseIndex: group.snapshot.index,
        baseSegment: segment,
        hardStateSegment: segment,
        extents: lastIndex === undefined ? [] : [{ segment, firstIndex: group.snapshot.index + 1, lastIndex }],
      });
    }
  }

  groupOf(shardId: ShardId): GroupSegmentUsage {
    const group = this.groups.get(shardId);
    assert(group !== undefined, () => `shard ${shardId} has no log here`);
    return group;
  }

  addGroup(shardId: ShardId, replicaId: ReplicaId, snapshot: SnapshotMetadata): void {
    const group: GroupSegmentUsage = {
      replicaId,
      hardState: { ...noHardState },
      baseIndex: snapshot.index,
      baseSegment: unwrittenSegment,
      hardStateSegment: unwrittenSegment,
      extents: [],
    };
    this.groups.set(shardId, group);
    this.dirtyGroups.add(group);
  }

  /** Returns the highest commit index known, including `commitIndex`. */
  trackEntries(shardId: ShardId, entries: readonly RaftEntry[], commitIndex: number): number {
    const group = this.groupOf(shardId);
    const firstIndex = (entries[0] as RaftEntry).index;
    const lastIndex = (entries[entries.length - 1] as RaftEntry).index;
    const { extents } = group;
    const previousLastIndex = extents[extents.length - 1]?.lastIndex ?? group.baseIndex;
    assert(firstIndex <= previousLastIndex + 1, 'entries must reach the log in order, because a gap looks like damage');
    for (
      let newestExtent = extents[extents.length - 1];
      newestExtent !== undefined && newestExtent.lastIndex >= firstIndex;
    ) {
      if (newestExtent.firstIndex >= firstIndex) extents.pop();
      else newestExtent.lastIndex = firstIndex - 1;
      newestExtent = extents[extents.length - 1];
    }
    const newestExtent = extents[extents.length - 1];
    if (newestExtent?.segment === unwrittenSegment && newestExtent.lastIndex + 1 === firstIndex)
      newestExtent.lastIndex = lastIndex;
    else extents.push({ segment: unwrittenSegment, firstIndex, lastIndex });
    this.dirtyGroups.add(group);
    assert(commitIndex <= lastIndex, 'committed entries must be in the log');
    group.hardState.commitIndex = Math.max(group.hardState.commitIndex, commitIndex);
    return group.hardState.commitIndex;
  }

  trackHardState(shardId: ShardId, hardState: HardState): void {
    const group = this.groupOf(shardId);
    assert(hardState.currentTerm >= group.hardState.currentTerm, 'the term on disk must not decrease');
    const { currentTerm, votedFor } = group.hardState;
    // A forced recovery may clear the vote without raising the term.
    const isSecondVote =
      hardState.currentTerm === currentTerm && votedFor !== noReplica && hardState.votedFor !== noReplica;
    assert(!isSecondVote || hardState.votedFor === votedFor, 'the vote on disk must not change within a term');
    const commitIndex = Math.max(group.hardState.commitIndex, hardState.commitIndex);
    group.hardState = { ...hardState, commitIndex };
    group.hardStateSegment = unwrittenSegment;
    this.dirtyGroups.add(group);
  }

  trackSnapshot(shardId: ShardId, snapshot: SnapshotMetadata): void {
    const group = this.groupOf(shardId);
    assert(snapshot.index >= group.baseIndex, 'the first index of a log must not decrease');
    this.setBase(group, snapshot);
    group.extents = [];
  }

  trackRelease(shardId: ShardId, snapshot: SnapshotMetadata): void {
    const group = this.groupOf(shardId);
    this.setBase(group, snapshot);
    group.extents = group.extents.filter((extent) => extent.lastIndex > snapshot.index);
  }

  private setBase(group: GroupSegmentUsage, snapshot: SnapshotMetadata): void {
    group.baseIndex = snapshot.index;
    group.baseSegment = unwrittenSegment;
    group.hardStateSegment = unwrittenSegment;
    this.dirtyGroups.add(group);
  }

  remove(shardId: ShardId): void {
    const group = this.groups.get(shardId);
    this.groups.delete(shardId);
    if (group !== undefined) this.dirtyGroups.delete(group);
  }

  /** Assigns this segment to all records noted since the last call, which are being written to it. */
  assignSegment(segment: number): void {
    for (const group of this.dirtyGroups) {
      if (group.baseSegment === unwrittenSegment) group.baseSegment = segment;
      if (group.hardStateSegment === unwrittenSegment) group.hardStateSegment = segment;
      const { extents } = group;
      for (let i = extents.length - 1; i >= 0; i--) {
        const extent = extents[i] as Extent;
        if (extent.segment !== unwrittenSegment) break;
        extent.segment = segment;
        const previousExtent = extents[i - 1];
        if (previousExtent?.segment === segment && previousExtent.lastIndex + 1 === extent.firstIndex) {
          previousExtent.lastIndex = extent.lastIndex;
          extents.splice(i, 1);
        }
      }
    }
    this.dirtyGroups.clear();
  }

  /** The oldest segment the group needs; `currentSegment` when it needs no older one. */
  oldestSegment(shardId: ShardId, currentSegment: number): number {
    const group = this.groups.get(shardId);
    return group === undefined ? currentSegment : oldestSegmentOf(group, currentSegment);
  }

  oldestNeededSegment(currentSegment: number): number {
    let minSegment = currentSegment;
    for (const group of this.groups.values()) minSegment = Math.min(minSegment, oldestSegmentOf(group, currentSegment));
    return minSegment;
  }
}

const oldestSegmentOf = (group: GroupSegmentUsage, currentSegment: number): number =>
  Math.min(currentSegment, group.baseSegment, group.hardStateSegment, group.extents[0]?.segment ?? currentSegment);
