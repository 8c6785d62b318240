/**
 * Lets go of log entries that are no longer needed, in memory and on disk.
 *
 * Invariants:
 * 1. An entry leaves the write-ahead log only when it is applied and that is durable in the engine (a synced marker),
 *    so that a crash of the machine never leaves a gap between the two. It leaves memory when it is applied: the engine gets
 *    what was applied in its own time.
 * 2. Enough of the log stays in memory for members that are a little behind; one that is further behind gets a
 *    snapshot. Where none is behind, little stays. What follows a snapshot stays until its member has it, or it would need another.
 * 3. What stays and every member holds is packed soon: as objects it would be what V8 collects at most cost, neither short-lived
 *    nor there to stay.
 */
import type { Clock, Timer } from '../../../base/index.js';
import type { Raft } from '../../../raft/index.js';
import type { ShardPosition, StateMachine } from '../../../storage/state-machine/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';

const checkIntervalMs = 250;
/** A group whose oldest record lies further back is let go up to what it has applied. */
const maxSegmentsBehind = 3;

export type LogTrimmerParts = {
  readonly clock: Clock;
  readonly wal: Wal;
  readonly store: Pick<StateMachine, 'syncWritten'>;
  readonly groups: RaftGroups;
  readonly options: Pick<HostOptions, 'limits'>;
};

export class LogTrimmer {
  private timer: Timer | undefined;
  private running = false;
  private bytesAtLastTrim = 0;
  private bytesAtLastPack = 0;
  /** Groups with a member that a snapshot brings up, when memory was last looked at. */
  private restoringGroups = 0;
  readonly counters = { logTrims: 0 };

  constructor(private readonly parts: LogTrimmerParts) {}

  start(): void {
    // What earlier lives left behind counts too: every start begins a segment, and the log would only grow.
    const { segments, bytesOnDisk } = this.parts.wal.statistics;
    this.bytesAtLastTrim = segments > maxSegmentsBehind ? Number.NEGATIVE_INFINITY : -bytesOnDisk;
    this.schedule();
  }

  private schedule(): void {
    this.timer = this.parts.clock.after(checkIntervalMs, () => {
      this.look();
      this.schedule();
    });
  }

  stop(): void {
    this.timer?.cancel();
  }

  private look(): void {
    const { wal, store, groups, options } = this.parts;
    const { bytesWritten } = wal.statistics;
    if (bytesWritten > this.bytesAtLastPack) this.pack(bytesWritten);
    if (this.running || bytesWritten - this.bytesAtLastTrim < options.limits.trimEveryBytes) return;
    this.bytesAtLastTrim = bytesWritten;
    this.running = true;
    store.syncWritten((error, durable) => {
      this.running = false;
      if (error !== undefined) {
        groups.fail(error);
        return;
      }
      for (const position of durable) this.trim(position);
      wal.commit((commitError) => {
        if (commitError !== undefined) groups.fail(commitError);
      });
      this.counters.logTrims++;
    });
  }

  /** To be called every few milliseconds: where much is written memory is to be let go of earlier. */
  check(): void {
    const { bytesWritten } = this.parts.wal.statistics;
    if (bytesWritten - this.bytesAtLastPack >= this.parts.options.limits.packEveryBytes) this.pack(bytesWritten);
  }

  /** Lets go of what memory need not hold of the log, and packs what it need not have at hand. */
  private pack(bytesWritten: number): void {
    this.bytesAtLastPack = bytesWritten;
    this.restoringGroups = 0;
    for (const { raft } of this.parts.groups) if (raft.restoredTo < Number.POSITIVE_INFINITY) this.restoringGroups++;
    for (const { raft } of this.parts.groups) {
      raft.compact(Math.min(raft.appliedIndex, this.lastUnneeded(raft)));
      raft.pack(Math.min(raft.appliedIndex, raft.heldByAll));
    }
  }

  private trim(position: ShardPosition): void {
    const group = this.parts.groups.get(position.shardId);
    if (group === undefined || group.installing) return;
    // A snapshot is being installed: it will be looked at again.
    if (position.appliedIndex > group.raft.appliedIndex) return;
    this.release(group, position, Math.min(position.appliedIndex, this.lastUnneeded(group.raft)));
  }

  /** On disk: up to `index`, or what is durable in the engine, where that is what keeps old segments. */
  private release(
    group: Group,
    { shardId, appliedIndex, appliedTerm, configuration }: ShardPosition,
    index: number,
  ): void {
    const { wal } = this.parts;
    const durable = { index: appliedIndex, term: appliedTerm, configuration };
    // What memory keeps for followers need not stay on disk, where a quiet group would pin old segments for ever.
    if (wal.segmentsBehind(shardId) > maxSegmentsBehind) {
      wal.release(shardId, durable);
      if (wal.segmentsBehind(shardId) > maxSegmentsBehind) this.logAgain(group, appliedIndex);
    } else if (index > group.releasedIndex) {
      wal.release(shardId, index === appliedIndex ? durable : group.raft.takeSnapshotMetadata(index));
      group.releasedIndex = index;
    }
  }

  /**
   * Entries that wait for a majority move to the newest segment. Segments go from the front alone: these entries would keep all that other
   * shards log meanwhile, until the disk is full.
   */
  private logAgain({ raft, shardId, persisting }: Group, releasedIndex: number): void {
    const isAsOnDisk = persisting === 0 && !raft.hasReady();
    if (!isAsOnDisk || raft.commitIndex !== releasedIndex || raft.lastIndex === releasedIndex) return;
    this.parts.wal.appendEntries(shardId, raft.entries(releasedIndex + 1, raft.lastIndex), releasedIndex);
  }

  /** The last entry that no member is expected to need from here. */
  private lastUnneeded(raft: Raft): number {
    const { trailingLogBytes, retainedLogBytes, restoringLogBytes } = this.parts.options.limits;
    const index = raft.indexForTrailingBytes(trailingLogBytes) - 1;
    const { heldByAll, restoredTo } = raft;
    if (index <= heldByAll) return index;
    const lagging = Math.max(heldByAll, Math.min(index, raft.indexForTrailingBytes(retainedLogBytes) - 1));
    if (lagging <= restoredTo) return lagging;
    const maxBytes = restoringLogBytes / Math.max(1, this.restoringGroups);
    return Math.min(lagging, Math.max(restoredTo, raft.indexForTrailingBytes(maxBytes) - 1));
  }
}
