/** A reference model of what a log must return, without segments, batches or bytes. */
import { crc32 } from 'node:zlib';
import type { ReplicaId, ShardId } from '../../../src/base/index.js';
import type { HardState, RaftEntry, SnapshotMetadata } from '../../../src/raft/index.js';
import type { RecoveredGroup, Wal } from '../../../src/storage/wal/index.js';
import { noHardState } from '../../support/storage/wal-calls.js';

/** An entry without its data. */
export type EntryDigest = {
  readonly index: number;
  readonly term: number;
  readonly type: number;
  readonly crc: number;
};

export type GroupState = {
  readonly replicaId: ReplicaId;
  readonly base: SnapshotMetadata;
  readonly hardState: HardState;
  readonly entries: readonly EntryDigest[];
};

/** Never changed once made: a milestone keeps it. */
export type LogState = ReadonlyMap<ShardId, GroupState>;

const digestOf = ({ index, term, type, data }: RaftEntry): EntryDigest => ({ index, term, type, crc: crc32(data) });

export const lastIndexOf = ({ base, entries }: GroupState): number => entries[entries.length - 1]?.index ?? base.index;

/** Applies each operation to both the log and the model. */
export class ModeledLog {
  private readonly groups = new Map<ShardId, GroupState>();

  constructor(private wal: Wal) {}

  /** Continues with the log after it was reopened. */
  attachReopened(wal: Wal): void {
    this.wal = wal;
  }

  get state(): LogState {
    return new Map(this.groups);
  }

  groupOf(shardId: ShardId): GroupState | undefined {
    return this.groups.get(shardId);
  }

  private updateGroup(shardId: ShardId, update: Partial<GroupState>): void {
    this.groups.set(shardId, { ...(this.groups.get(shardId) as GroupState), ...update });
  }

  addGroup(shardId: ShardId, replicaId: ReplicaId, base: SnapshotMetadata): void {
    this.wal.appendGroup(shardId, replicaId, base);
    this.groups.set(shardId, { replicaId, base, hardState: noHardState, entries: [] });
  }

  append(shardId: ShardId, entries: readonly RaftEntry[]): void {
    this.wal.appendEntries(shardId, entries);
    const firstIndex = entries[0]?.index ?? 0;
    const keptEntries = (this.groupOf(shardId)?.entries ?? []).filter(({ index }) => index < firstIndex);
    this.updateGroup(shardId, { entries: [...keptEntries, ...entries.map(digestOf)] });
  }

  appendHardState(shardId: ShardId, hardState: HardState): void {
    this.wal.appendHardState(shardId, hardState);
    this.updateGroup(shardId, { hardState });
  }

  release(shardId: ShardId, base: SnapshotMetadata): void {
    this.wal.release(shardId, base);
    const entries = (this.groupOf(shardId)?.entries ?? []).filter(({ index }) => index > base.index);
    this.updateGroup(shardId, { base, entries });
  }

  appendSnapshot(shardId: ShardId, base: SnapshotMetadata): void {
    this.wal.appendSnapshot(shardId, base);
    this.updateGroup(shardId, { base, entries: [] });
  }

  remove(shardId: ShardId): void {
    this.wal.appendTombstone(shardId);
    this.groups.delete(shardId);
  }
}

export const stateOf = ({ replicaId, snapshot, hardState, entries }: RecoveredGroup): GroupState => ({
  replicaId,
  base: snapshot,
  hardState,
  entries: entries.map(digestOf),
});

const serializeGroup = ({ replicaId, base, hardState, entries }: GroupState): string =>
  JSON.stringify([
    replicaId,
    [base.index, base.term, base.configuration.voters],
    [hardState.currentTerm, hardState.votedFor, hardState.commitIndex],
    entries.map(({ index, term, type, crc }) => [index, term, type, crc]),
  ]);

export const isSameGroupState = (a: GroupState | undefined, b: GroupState | undefined): boolean =>
  a === b || (a !== undefined && b !== undefined && serializeGroup(a) === serializeGroup(b));
