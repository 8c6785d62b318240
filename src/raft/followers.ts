/** What a leader knows of every other member of its group, learners too. On the other replicas there is nothing here. */
import type { ReplicaId } from '../base/index.js';
import { members } from './configuration.js';
import { Progress } from './progress.js';
import { quorumReached } from './quorum.js';
import type { RaftReplica } from './replica.js';

export class Followers {
  private progress = new Map<ReplicaId, Progress>();
  /** When the members were last given the benefit of the doubt. */
  private assumedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly replica: RaftReplica) {}

  get all(): ReadonlyMap<ReplicaId, Readonly<Progress>> {
    return this.progress;
  }

  get(id: ReplicaId): Readonly<Progress> | undefined {
    return this.progress.get(id);
  }

  /** A leadership begins: nothing is known yet. */
  begin(): void {
    this.clear();
    this.followConfiguration();
  }

  clear(): void {
    this.progress = new Map();
  }

  /** They are those of the configuration in force. */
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

  /** Up to where a member is known to hold the log. A leader counts itself once its own copy is durable (docs/pitfalls.md 9, 10). */
  readonly matchIndexOf = (id: ReplicaId): number =>
    id === this.replica.id ? this.replica.log.persisted : (this.progress.get(id)?.matchIndex ?? 0);

  /** The newest heartbeat round that a member answered. */
  readonly roundAckedBy = (id: ReplicaId): number =>
    id === this.replica.id ? this.replica.heartbeats.round : (this.progress.get(id)?.roundAcked ?? 0);

  /** Who answered since the last check of the quorum; a new time begins. */
  takeActivity(): ReadonlyMap<ReplicaId, boolean> {
    const active = new Map<ReplicaId, boolean>([[this.replica.id, true]]);
    for (const [id, progress] of this.progress) active.set(id, progress.takeActivity());
    return active;
  }

  /** They have the benefit of the doubt until the next check of the quorum. */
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
    for (const progress of this.progress.values()) {
      if (progress.isRestoring) index = Math.min(index, progress.restoredTo);
    }
    return index;
  }

  /** See `Raft.isResponsive`. */
  isResponsive(id: ReplicaId): boolean {
    const progress = this.progress.get(id);
    if (progress === undefined) return false;
    const { clock, heartbeats, options, quiet } = this.replica;
    if (quiet.isQuiet || progress.roundAcked >= heartbeats.round - 1) return true;
    // Under many reads a round follows the other, and more than two of them are on their way.
    return clock.nowMs - progress.answeredMs <= 2 * options.heartbeatIntervalMs;
  }
}
