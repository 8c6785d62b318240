/**
 * The leader's replication progress for every other member of its group, including learners. It is empty on other
 * replicas.
 */
import type { ReplicaId } from '../base/index.js';
import { members } from './configuration.js';
import { Progress } from './progress.js';
import { quorumReached } from './quorum.js';
import type { ReplicaView } from './replica-view.js';

export class Followers {
  private progress = new Map<ReplicaId, Progress>();
  /** When all members were last assumed to be active without having responded. */
  private assumedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly replica: ReplicaView) {}

  get all(): ReadonlyMap<ReplicaId, Readonly<Progress>> {
    return this.progress;
  }

  get(id: ReplicaId): Readonly<Progress> | undefined {
    return this.progress.get(id);
  }

  /** Resets all progress when this replica becomes leader. */
  begin(): void {
    this.clear();
    this.followConfiguration();
  }

  clear(): void {
    this.progress = new Map();
  }

  /** Adds and removes followers to match the current configuration. */
  followConfiguration(): void {
    this.assumedMs = this.replica.clock.nowMs;
    const { id: own, configuration, log, options } = this.replica;
    const wanted = new Set(members(configuration));
    for (const id of this.progress.keys()) if (!wanted.has(id)) this.progress.delete(id);
    for (const id of wanted) {
      if (id === own || this.progress.has(id)) continue;
      const progress = new Progress(log.lastIndex + 1, options.maxInflightAppends);
      progress.noteActive();
      this.progress.set(id, progress);
    }
  }

  /**
   * The last index that a member is known to hold. The leader counts only its own durable entries
   * (docs/internals/pitfalls.md 9, 10).
   */
  readonly matchIndexOf = (id: ReplicaId): number =>
    id === this.replica.id ? this.replica.log.persisted : (this.progress.get(id)?.matchIndex ?? 0);

  /** The latest heartbeat round that a member has acknowledged. */
  readonly roundAckedBy = (id: ReplicaId): number =>
    id === this.replica.id ? this.replica.heartbeats.round : (this.progress.get(id)?.roundAcked ?? 0);

  /** Returns which members responded since the last quorum check, and starts a new period. */
  takeActivity(): ReadonlyMap<ReplicaId, boolean> {
    const active = new Map<ReplicaId, boolean>([[this.replica.id, true]]);
    for (const [id, progress] of this.progress) active.set(id, progress.takeActivity());
    return active;
  }

  /** Treats all members as active until the next quorum check. */
  assumeActive(): void {
    this.assumedMs = this.replica.clock.nowMs;
    for (const progress of this.progress.values()) progress.noteActive();
  }

  /** See `Raft.hearsQuorum`. */
  hearsQuorum(nodeSilenceMs: (id: ReplicaId) => number): boolean {
    const { id: own, clock, configuration, options, quiet } = this.replica;
    const isHeard = (id: ReplicaId): boolean => {
      const answeredMs = Math.max(this.assumedMs, this.progress.get(id)?.answeredMs ?? Number.NEGATIVE_INFINITY);
      return Math.max(nodeSilenceMs(id), quiet.isQuiet ? 0 : clock.nowMs - answeredMs) < options.electionTimeoutMs;
    };
    return quorumReached(configuration, (id) => (id === own || isHeard(id) ? 1 : 0)) > 0;
  }

  /** See `Raft.heldByAll`. */
  get heldByAll(): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { matchIndex } of this.progress.values()) index = Math.min(index, matchIndex);
    return index;
  }

  /** See `Raft.restoredTo`. */
  get restoredTo(): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { backlog } of this.progress.values()) index = Math.min(index, backlog?.baseIndex ?? index);
    return index;
  }

  /** See `Raft.isResponsive`. */
  isResponsive(id: ReplicaId): boolean {
    const progress = this.progress.get(id);
    if (progress === undefined) return false;
    const { clock, heartbeats, options, quiet } = this.replica;
    if (quiet.isQuiet || progress.roundAcked >= heartbeats.round - 1) return true;
    // Under heavy read load, rounds follow each other so closely that more than two are in flight.
    return clock.nowMs - progress.answeredMs <= 2 * options.heartbeatIntervalMs;
  }
}
