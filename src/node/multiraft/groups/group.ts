/**
 * The local replica of one shard: its Raft core and the state that the node keeps for it between turns.
 *
 * The fields are ordered by the subsystem that owns them. They are mutable and not nested, because every turn reads them.
 *
 * Invariants:
 * 1. `proposals` is in log order. The core accepted each one in `leaderTerm`.
 * 2. While `isInstallingSnapshot`, the core's output is not taken, because the state machine is being replaced.
 * 3. Once `isRemoved`, none of its output reaches the log, the state machine or the network.
 */
import { type CompactTimestamp, type NodeId, noReplica, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { ReplicaDifference } from '../../../protocol/wire/index.js';
import type { BacklogState, Configuration, Raft } from '../../../raft/index.js';
import type { AppliedEntry } from '../../../storage/state-machine/index.js';
import { CommandBuilder } from './command-builder.js';
import { LeaderHandOver } from './hand-over.js';
import type { LockedWrite, PendingProposal } from './pending.js';
import type { FailoverStamper } from './span-opener.js';

/** How the repair of a follower by a snapshot advances, as its leader sees it. */
export type FollowerSnapshotProgress = {
  /** The monotonic time of the last progress: in the transfer, the installation or the entries after it. */
  readonly progressedMs?: number;
  /** Why the last attempt was refused or failed, if there was no progress since. */
  readonly failure?: string;
};

export class RaftGroup {
  // This class and `replicas/replicas.ts` maintain the membership.
  /** The last configuration that was merged into `nodes`. */
  private knownConfiguration: Configuration | undefined;
  /** The node of each replica, including replicas that left the group. */
  readonly nodes = new Map<ReplicaId, NodeId>();
  isRemoved = false;

  // The event loop (`event-loop/`) maintains these fields.
  /** Whether the next turn processes this group. */
  isMarkedForTurn = false;
  /** No Raft timer expires before this time. It is updated after every turn, message and tick. */
  dueMs = Number.NEGATIVE_INFINITY;
  /** The number of this group's log writes that are not yet durable. */
  pendingLogWrites = 0;
  /** The term in which this replica leads, as last seen by the event loop, or 0 if it is not the leader. */
  leaderTerm = 0;
  /** The leader as last seen by the event loop. */
  lastSeenLeader: ReplicaId = noReplica;
  isInstallingSnapshot = false;
  /** The event loop's callback for applied entries, cached to avoid a closure per turn. */
  onApplied: ((appliedEntries: readonly AppliedEntry[]) => void) | undefined;

  // The serving of reads and writes (`operations/`) maintains these fields.
  readonly commandBuilder: CommandBuilder;
  readonly proposals: PendingProposal[] = [];
  /** Writes that had no effect because a transaction had locked their keys (`locked-writes.ts`). */
  lockedWrites: LockedWrite[] = [];
  /** When this follower last failed to serve gets (`shard-reads.ts`). Undefined if that was not recently. */
  lastLaggedMs: number | undefined = undefined;

  // The transfer of snapshots (`snapshots/`) maintains these fields.
  /** The last snapshot that was written into the engine while it arrived. */
  preload: { readonly isActive: boolean } | undefined;
  /** The number of snapshot installations started. */
  installCount = 0;
  /** Followers that are being sent a snapshot. */
  readonly sendingSnapshots = new Set<ReplicaId>();
  /** How many of those snapshots the followers have begun to receive. A change of leader would restart them. */
  acceptedSnapshotCount = 0;
  /** The backlogs of the followers that have their snapshot, and need entries after it that only this leader keeps. */
  readonly catchUpBacklogs = new Set<BacklogState>();
  readonly snapshotProgress = new Map<ReplicaId, FollowerSnapshotProgress>();

  // Leadership transfers (`replicas/leader-transfers.ts`) maintain these fields.
  readonly handOver: LeaderHandOver = new LeaderHandOver(this);
  /** While leaders are packed: the node to which this replica hands its leadership, if that node can take it. */
  successorNode: NodeId | undefined;
  /** Whether a write that needs disk space is accepted, redirected or refused (`leader-transfers.ts`). */
  fullDiskPolicy: 'taken' | 'elsewhere' | 'refused' = 'taken';
  /** Whether this replica gave up leadership for its slow disk during a repair, and has not finished a repair since. */
  hasInterruptedRepair = false;

  // The handling of damage (`replicas/state-damage.ts`, `replicas/rollback-detector.ts`) maintains these fields.
  /** Why the local state is damaged (`state-damage.ts`). Undefined if no damage is known. */
  damage: string | undefined;
  /**
   * Set if the state is readable but diverged. `index` is the entry at which its digest differed from the majority's.
   * The replica may be replaced for that reason until `replaceableUntilMs`.
   */
  outvoted: { readonly index: number; readonly replaceableUntilMs: number } | undefined;
  /** On a damaged replica, whether another replica of the shard leads or may still take over the leadership. */
  hasHealthyReplacement = false;
  /** Whether the next entry cannot be applied because it needs unreadable data. */
  isApplyStuck = false;
  /** On a damaged replica, when the group was last seen to have a leader. */
  leaderLastSeenMs: number | undefined;
  /**
   * Whether the replica continues from a rolled-back disk because its shard had too few other replicas
   * (`rollback-detector.ts`).
   */
  isFromRolledBackDisk = false;

  // Background work (`maintenance/`, `backups/`, `digests/`) maintains these fields.
  /** The on-disk log has been released at least up to this index. */
  releasedIndex = 0;
  /**
   * Set while a backup pauses writes in this term. Nothing that changes data is proposed meanwhile
   * (`write-barrier.ts`).
   */
  writePause: { readonly cut: string; readonly term: number } | undefined;
  /**
   * On a leader, the difference found by the last comparison of replicas. Undefined if they were equal or not compared.
   */
  digestDifference: ReplicaDifference | undefined;

  constructor(
    readonly shardId: ShardId,
    readonly replicaId: ReplicaId,
    /** The node that should lead the shard. */
    public preferredNode: NodeId,
    readonly raft: Raft,
    maxEntryBytes: number,
    /**
     * Adds the failover number to a leader's first entry. Entries that may assign revisions must be proposed through
     * it.
     */
    readonly spanOpener: FailoverStamper,
  ) {
    this.commandBuilder = new CommandBuilder(maxEntryBytes);
    this.refreshMemberNodes();
  }

  /** Records when the proposals up to `index` became durable in the local log. Hot path. */
  recordDurable(index: number, timestamp: CompactTimestamp): void {
    const { proposals } = this;
    for (
      let position = 0;
      position < proposals.length && (proposals[position] as PendingProposal).index <= index;
      position++
    ) {
      const steps = proposals[position]?.stepTimestamps;
      if (steps !== undefined) steps.durableAt ??= timestamp;
    }
  }

  /** Records when the proposals up to `index` were passed to the state machine. Hot path. */
  recordCommitted(index: number, timestamp: CompactTimestamp): void {
    const { proposals } = this;
    for (
      let position = 0;
      position < proposals.length && (proposals[position] as PendingProposal).index <= index;
      position++
    ) {
      const steps = proposals[position]?.stepTimestamps;
      if (steps !== undefined) steps.committedAt ??= timestamp;
    }
  }

  /** Whether the state machine matches the applied index. False once the state is being replaced or removed. */
  get hasWholeState(): boolean {
    const isBeingReplaced =
      this.isInstallingSnapshot || this.raft.isInstallingSnapshot || this.preload?.isActive === true;
    return !this.isRemoved && !isBeingReplaced;
  }

  /** Like `hasWholeState`, but also false if the state is damaged and another replica can serve reads. */
  get isReadable(): boolean {
    return this.hasWholeState && !this.defersToReplacement;
  }

  /** Whether this replica is damaged and other replicas serve reads, lead and send snapshots in its place. */
  get defersToReplacement(): boolean {
    return this.damage !== undefined && this.hasHealthyReplacement;
  }

  /** Whether a change of leader would make a follower start again with another snapshot. */
  get isRepairingFollower(): boolean {
    return this.acceptedSnapshotCount > 0 || this.catchUpBacklogs.size > 0;
  }

  recordSnapshotFailure(replicaId: ReplicaId, failure: string): void {
    this.snapshotProgress.set(replicaId, { ...this.snapshotProgress.get(replicaId), failure });
  }

  get areWritesPaused(): boolean {
    return this.writePause !== undefined && this.writePause.term === this.raft.currentTerm;
  }

  /** Records the nodes of the current configuration's members. Returns whether the configuration has changed. */
  refreshMemberNodes(): boolean {
    const { configuration } = this.raft;
    if (configuration === this.knownConfiguration) return false;
    this.knownConfiguration = configuration;
    for (const [id, node] of Object.entries(configuration.nodes ?? {})) {
      this.nodes.set(Number(id) as ReplicaId, node as NodeId);
    }
    return true;
  }

  /** The leader's node, as far as this replica knows. */
  get leaderNode(): NodeId | undefined {
    return this.nodes.get(this.raft.leader);
  }

  /** The voter on a node, or `noReplica` if it has none. */
  voterOn(node: NodeId): ReplicaId {
    return this.raft.configuration.voters.find((id) => this.nodes.get(id) === node) ?? noReplica;
  }

  /** Whether `node` hosts a member of the group. */
  hasMemberOn(node: NodeId): boolean {
    for (const memberNode of this.nodes.values()) if (memberNode === node) return true;
    return false;
  }

  get preferredLeader(): ReplicaId {
    return this.voterOn(this.preferredNode);
  }
}
