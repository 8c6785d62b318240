/**
 * The write-ahead log of the leaderless replicas. Each shard is a group in the same log as the Raft groups, so that one
 * disk write and one sync serve both kinds of bucket.
 *
 * Invariants:
 * 1. The entries of a shard are numbered without gaps, across restarts.
 * 2. An entry is released only once its effects are durable in the engine.
 */
import { type Clock, noReplica, type ReplicaId, type ShardId, type Timer } from '../../../base/index.js';
import { type Configuration, type Entry, EntryType } from '../../../raft/index.js';
import type { ShardPosition, StateMachine } from '../../../storage/state-machine/index.js';
import type { RecoveredGroup, Wal } from '../../../storage/wal/index.js';

/** Shard ids have 16 bits, so group ids from here on cannot collide with Raft groups. */
const firstGroup = 0x1_0000;
const groupOf = (shardId: ShardId): ShardId => (firstGroup + shardId) as ShardId;
/** Whether a group of the log belongs to a leaderless replica. */
export const isLeaderlessGroup = (shardId: ShardId): boolean => shardId >= firstGroup;

const noMembers: Configuration = { voters: [], outgoing: [], learners: [], learnersNext: [] };
const term = 1;
const copyReplica = (noReplica + 1) as ReplicaId;
const trimEveryMs = 1000;
const trimEveryBytes = 8 * 1024 * 1024;
/** Limits how many old log segments an idle replica can pin. */
const maxSegmentsBehind = 3;

/** `later` is for an entry that no client waits for. It is synced with the next urgent entry, or after `laterMs`. */
export type Urgency = 'now' | 'later';
const laterMs = 10;

export type JournalParts = {
  readonly wal: Wal;
  readonly store: Pick<StateMachine, 'syncWritten' | 'syncMarker'>;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
};

export class Journal {
  /** The index of the last entry, by shard. */
  private readonly last = new Map<ShardId, number>();
  private commits = 0;
  private durableCommits = 0;
  private readonly released = new Map<ShardId, number>();
  /** The logs recovered at startup, until `begin` takes them. */
  private readonly earlier: Map<ShardId, RecoveredGroup>;
  private waiting: (() => void)[] = [];
  private isCommitDue = false;
  private timer: Timer | undefined;
  private later: Timer | undefined;
  private isTrimming = false;
  private bytesAtLastTrim = 0;
  private bytes = 0;
  /** Called before each commit. The callback may still append entries. */
  onFlush: () => void = () => {};

  constructor(private readonly parts: JournalParts) {
    const groups = [...parts.wal.recovered.values()].filter(({ shardId }) => isLeaderlessGroup(shardId));
    this.earlier = new Map(groups.map((group) => [(group.shardId - firstGroup) as ShardId, group]));
  }

  /** Whether a log of the shard was recovered at startup and has not been opened yet. */
  has(shardId: ShardId): boolean {
    return this.earlier.has(shardId);
  }

  /** Whether some log that was recovered at startup has not been opened yet. */
  get hasUnopened(): boolean {
    return this.earlier.size > 0;
  }

  /**
   * Opens a shard's log, given the engine's applied index. Returns the entries to replay. `isWhole` is false if entries
   * are missing before or among them.
   */
  begin(shardId: ShardId, appliedIndex: number): { readonly entries: readonly Entry[]; readonly isWhole: boolean } {
    const { wal } = this.parts;
    const group = this.earlier.get(shardId);
    this.earlier.delete(shardId);
    const lastIndex = group?.entries.at(-1)?.index ?? group?.snapshot.index ?? 0;
    const isWhole = group !== undefined && group.damage === undefined && group.snapshot.index <= appliedIndex;
    if (isWhole && lastIndex >= appliedIndex) {
      this.last.set(shardId, lastIndex);
      return { entries: group.entries.filter(({ index }) => index > appliedIndex), isWhole };
    }
    // The engine is ahead of the log, or the log is missing or incomplete. A new log starts after both.
    const index = Math.max(appliedIndex, lastIndex);
    wal.appendGroup(groupOf(shardId), copyReplica, { index, term, configuration: noMembers });
    this.last.set(shardId, index);
    const isNew = group === undefined && wal.damage === undefined;
    return { entries: isWhole ? [] : (group?.entries ?? []), isWhole: isNew || isWhole };
  }

  lastIndex(shardId: ShardId): number {
    return this.last.get(shardId) ?? 0;
  }

  /** The number of the commit that will include an entry appended now. */
  get nextCommit(): number {
    return this.commits + 1;
  }

  isDurable(commit: number): boolean {
    return commit <= this.durableCommits;
  }

  /** Returns the entry's index. */
  append(shardId: ShardId, data: Buffer, hurry: Urgency = 'now'): number {
    const index = (this.last.get(shardId) ?? 0) + 1;
    this.last.set(shardId, index);
    this.parts.wal.appendEntries(groupOf(shardId), [{ index, term, type: EntryType.Normal, data }]);
    this.bytes += data.length;
    this.flushIn(hurry);
    return index;
  }

  /** Deletes the log of a replica that is removed from this node. */
  end(shardId: ShardId): void {
    this.parts.wal.appendTombstone(groupOf(shardId));
    this.last.delete(shardId);
    this.released.delete(shardId);
    this.flushSoon();
  }

  /** Runs `action` once everything appended by the end of this event loop turn is on disk. */
  afterDurable(action: () => void, hurry: Urgency = 'now'): void {
    this.waiting.push(action);
    this.flushIn(hurry);
  }

  private flushIn(hurry: Urgency): void {
    if (hurry === 'now') this.flushSoon();
    else this.later ??= this.parts.clock.after(laterMs, () => this.flushSoon());
  }

  flushSoon(): void {
    if (this.isCommitDue) return;
    this.isCommitDue = true;
    this.parts.clock.defer(() => this.flush());
  }

  private flush(): void {
    const { wal, onFatal } = this.parts;
    this.later?.cancel();
    this.later = undefined;
    try {
      this.onFlush();
      this.isCommitDue = false;
      const { waiting } = this;
      this.waiting = [];
      const commit = ++this.commits;
      wal.commit((error) => {
        if (error !== undefined) {
          onFatal(error);
          return;
        }
        this.durableCommits = commit;
        for (const action of waiting) action();
      });
    } catch (error) {
      onFatal(error);
    }
  }

  start(): void {
    this.timer = this.parts.clock.after(trimEveryMs, () => {
      this.trim();
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
    this.later?.cancel();
  }

  private trim(): void {
    const { wal, store, onFatal } = this.parts;
    const isBehind = [...this.last.keys()].some((shardId) => wal.segmentsBehind(groupOf(shardId)) > maxSegmentsBehind);
    if (this.isTrimming || this.last.size === 0) return;
    if (!isBehind && this.bytes - this.bytesAtLastTrim < trimEveryBytes) return;
    this.isTrimming = true;
    this.bytesAtLastTrim = this.bytes;
    const release = (error: Error | undefined, durable: readonly ShardPosition[]): void => {
      this.isTrimming = false;
      if (error !== undefined) onFatal(error);
      else for (const position of durable) this.release(position);
      this.flushSoon();
    };
    if (isBehind) store.syncMarker(release);
    else store.syncWritten(release);
  }

  private release({ shardId, appliedIndex }: ShardPosition): void {
    if (!this.last.has(shardId) || appliedIndex === 0) return;
    const isBehind = this.parts.wal.segmentsBehind(groupOf(shardId)) > maxSegmentsBehind;
    if (!isBehind && appliedIndex <= (this.released.get(shardId) ?? 0)) return;
    this.released.set(shardId, appliedIndex);
    this.parts.wal.release(groupOf(shardId), { index: appliedIndex, term, configuration: noMembers });
  }
}
