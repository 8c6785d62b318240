/**
 * The leader's replication progress for every other member of its group, including learners. It is empty on other
 * replicas.
 */
import type { ReplicaId } from '../../base/index.js';
import { membersOf } from '../configuration.js';
import { highestReachedByQuorum } from '../quorum.js';
import type { RaftReplicaView } from '../replica-view.js';
import { FollowerProgress } from './progress.js';

export class Followers {
  private progress = new Map<ReplicaId, FollowerProgress>();
  /** When all members were last assumed to be active without having responded. */
  private assumedActiveMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly replica: RaftReplicaView) {}

  get all(): ReadonlyMap<ReplicaId, Readonly<FollowerProgress>> {
    return this.progress;
  }

  get(id: ReplicaId): Readonly<FollowerProgress> | undefined {
    return this.progress.get(id);
  }

  /** Resets all progress when this replica becomes leader. */
  onBecomeLeader(): void {
    this.clear();
    this.syncWithConfiguration();
  }

  clear(): void {
    this.progress = new Map();
  }

  /** Adds and removes followers to match the current configuration. */
  syncWithConfiguration(): void {
    this.assumedActiveMs = this.replica.clock.nowMs;
    const { id: selfId, configuration, log, options } = this.replica;
    const memberIds = new Set(membersOf(configuration));
    for (const id of this.progress.keys()) if (!memberIds.has(id)) this.progress.delete(id);
    for (const id of memberIds) {
      if (id === selfId || this.progress.has(id)) continue;
      const progress = new FollowerProgress(log.lastIndex + 1, options.maxInflightAppends);
      progress.markActive();
      this.progress.set(id, progress);
    }
  }

  /**
   * The last index that a member is known to hold. The leader counts only its own durable entries
   * (tests/unit/pitfalls.md 9, 10).
   */
  readonly matchIndexOf = (id: ReplicaId): number =>
    id === this.replica.id ? this.replica.log.persisted : (this.progress.get(id)?.matchIndex ?? 0);

  /** The latest heartbeat round that a member has acknowledged. */
  readonly roundAckedBy = (id: ReplicaId): number =>
    id === this.replica.id ? this.replica.heartbeats.round : (this.progress.get(id)?.roundAcked ?? 0);

  /** Returns which members responded since the last quorum check, and starts a new period. */
  takeActivityAndReset(): ReadonlyMap<ReplicaId, boolean> {
    const activityById = new Map<ReplicaId, boolean>([[this.replica.id, true]]);
    for (const [id, progress] of this.progress) activityById.set(id, progress.takeActivityAndReset());
    return activityById;
  }

  /** Treats all members as active until the next quorum check. */
  assumeActive(): void {
    this.assumedActiveMs = this.replica.clock.nowMs;
    for (const progress of this.progress.values()) progress.markActive();
  }

  /** See `Raft.hasQuorumContact`. */
  hasQuorumContact(nodeSilenceMs: (id: ReplicaId) => number): boolean {
    const { id: selfId, clock, configuration, options, quiescence } = this.replica;
    const hasRecentContact = (id: ReplicaId): boolean => {
      const lastResponseMs = Math.max(
        this.assumedActiveMs,
        this.progress.get(id)?.lastResponseMs ?? Number.NEGATIVE_INFINITY,
      );
      return (
        Math.max(nodeSilenceMs(id), quiescence.isQuiescent ? 0 : clock.nowMs - lastResponseMs) <
        options.electionTimeoutMs
      );
    };
    return highestReachedByQuorum(configuration, (id) => (id === selfId || hasRecentContact(id) ? 1 : 0)) > 0;
  }

  /** See `Raft.minMatchIndex`. */
  get minMatchIndex(): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { matchIndex } of this.progress.values()) index = Math.min(index, matchIndex);
    return index;
  }

  /** See `Raft.minBacklogIndex`. */
  get minBacklogIndex(): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { backlog } of this.progress.values()) index = Math.min(index, backlog?.baseIndex ?? index);
    return index;
  }

  /** See `Raft.isResponsive`. */
  isResponsive(id: ReplicaId): boolean {
    const progress = this.progress.get(id);
    if (progress === undefined) return false;
    const { clock, heartbeats, options, quiescence } = this.replica;
    if (quiescence.isQuiescent || progress.roundAcked >= heartbeats.round - 1) return true;
    // Under heavy read load, rounds follow each other so closely that more than two are in flight.
    return clock.nowMs - progress.lastResponseMs <= 2 * options.heartbeatIntervalMs;
  }
}
