/**
 * One replica of one shard on this node: its consensus core and what hangs on it between turns.
 *
 * Invariants:
 * 1. `proposals` is in log order; each was accepted by the core in `leaderTerm`.
 * 2. `waitingReads` is in the order of `index`.
 * 3. While `installing`, the core's output is not taken: the state machine is being replaced.
 * 4. Once `isRemoved`, nothing of it reaches the log, the state machine or the network any more.
 */
import { type Moment, type NodeId, noReplica, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { ReplicaDifference } from '../../../protocol/wire/index.js';
import type { Configuration, Raft } from '../../../raft/index.js';
import type { AppliedEntry } from '../../../storage/state-machine/index.js';
import { CommandBuilder } from './command-builder.js';
import { HandOverTries } from './hand-over-tries.js';
import type { Confirmation, LockedWrite, PendingOperation, PendingProposal, WaitingReads } from './pending.js';
import type { SpanOpener } from './span-opener.js';
import { StandIns } from './stand-ins.js';
import { TransferTurns } from './transfer-turns.js';

export class Group {
  readonly builder: CommandBuilder;
  /** Reads that came in this turn, by the level asked. */
  newReads: PendingOperation[] = [];
  newLeaseReads: PendingOperation[] = [];
  newConfirmations: Confirmation[] = [];
  readonly proposals: PendingProposal[] = [];
  readonly waitingReads: WaitingReads[] = [];
  /** Applied without effect while a transaction had their keys (`locked-writes.ts`). */
  lockedWrites: LockedWrite[] = [];
  /** The log on disk was let go up to here, at least. */
  releasedIndex = 0;
  /** Part of the next turn. */
  isMarked = false;
  /** No timer of its core runs out before this; looked at again after every turn, message and tick. */
  dueMs = Number.NEGATIVE_INFINITY;
  installing = false;
  /** Of snapshots, begun. */
  installations = 0;
  isRemoved = false;
  /** It goes on from an older copy of the disk, because its shard had too few other replicas then (`rollback-watch.ts`). */
  isOfOlderDisk = false;
  /** A backup is about to cut the shard in this term: nothing that changes data is proposed meanwhile (`backups/holds.ts`). */
  hold: { readonly cut: string; readonly term: number } | undefined;
  /** Writes of this group handed to the log and not yet durable. */
  persisting = 0;
  /** The term in which this replica leads as far as the host has noticed; 0: it does not. */
  leaderTerm = 0;
  /** Who leads as far as the host has noticed. */
  noticedLeader: ReplicaId = noReplica;
  readonly handOverTries = new HandOverTries();
  readonly transferTurns = new TransferTurns();
  /** What is wrong with the state here (`state-damage.ts`); undefined: nothing is known to be. */
  damage: string | undefined;
  /**
   * Of a damaged one whose state reads well: the entry after which a majority of the others held something else. It may be replaced for
   * that until `mayGoUntilMs`.
   */
  outvoted: { readonly index: number; readonly mayGoUntilMs: number } | undefined;
  /** While this replica leads: what was found when all were compared last; undefined: they are equal, or nobody has looked. */
  difference: ReplicaDifference | undefined;
  /** Of a damaged one: whether another replica leads, or may yet take over. */
  hasStandIn = false;
  /** The next entry cannot be applied: it needs what cannot be read. */
  isStuck = false;
  standIns = new StandIns();
  /** What a write that needs room is told here (`full-disk.ts`). */
  whileFull: 'taken' | 'elsewhere' | 'refused' = 'taken';
  /** Asked to lead because their disks may have room. */
  roomier = new StandIns();
  /** Followers that are being sent a snapshot. */
  readonly sendingSnapshots = new Set<ReplicaId>();
  /** What the turns do with what was applied, made once. */
  onApplied: ((applied: readonly AppliedEntry[]) => void) | undefined;
  /** The configuration whose nodes are in `nodes`. */
  private knownConfiguration: Configuration | undefined;
  /** Where replicas live, those included that left the group. */
  readonly nodes = new Map<ReplicaId, NodeId>();

  constructor(
    readonly shardId: ShardId,
    readonly replicaId: ReplicaId,
    /** Where the leader should be. */
    public preferredNode: NodeId,
    readonly raft: Raft,
    maxEntryBytes: number,
    /** Entries that may give revisions are proposed through it. */
    readonly spans: SpanOpener,
  ) {
    this.builder = new CommandBuilder(maxEntryBytes);
    this.learnNodes();
  }

  /** Indexes that leaders told may come out of order. */
  addWaiting(waiting: WaitingReads): void {
    const { waitingReads } = this;
    let at = waitingReads.length;
    while (at > 0 && (waitingReads[at - 1] as WaitingReads).index > waiting.index) at--;
    waitingReads.splice(at, 0, waiting);
  }

  /** The log here has the entries up to `index`. Hot. */
  noteDurable(index: number, at: Moment): void {
    const { proposals } = this;
    for (let n = 0; n < proposals.length && (proposals[n] as PendingProposal).index <= index; n++) {
      const steps = proposals[n]?.steps;
      if (steps !== undefined) steps.durableAt ??= at;
    }
  }

  /** The state machine is given the entries up to `index`. Hot. */
  noteCommitted(index: number, at: Moment): void {
    const { proposals } = this;
    for (let n = 0; n < proposals.length && (proposals[n] as PendingProposal).index <= index; n++) {
      const steps = proposals[n]?.steps;
      if (steps !== undefined) steps.committedAt ??= at;
    }
  }

  /**
   * Whether the state machine holds what the log says is applied: not while it is being replaced, nor where it is damaged and another
   * replica can answer.
   */
  get isReadable(): boolean {
    return !this.isRemoved && !this.installing && !this.raft.isRestoring && !this.isStoodInFor;
  }

  /** Whether this replica is damaged and others answer, lead and are copied from in its stead. */
  get isStoodInFor(): boolean {
    return this.damage !== undefined && this.hasStandIn;
  }

  get isHeld(): boolean {
    return this.hold !== undefined && this.hold.term === this.raft.currentTerm;
  }

  /** Takes note of where the members of the configuration in force live; whether it is another one than before. */
  learnNodes(): boolean {
    const { configuration } = this.raft;
    if (configuration === this.knownConfiguration) return false;
    this.knownConfiguration = configuration;
    for (const [id, node] of Object.entries(configuration.nodes ?? {})) {
      this.nodes.set(Number(id) as ReplicaId, node as NodeId);
    }
    return true;
  }

  /** The node that leads as far as this replica knows. */
  get leaderNode(): NodeId | undefined {
    return this.nodes.get(this.raft.leader);
  }

  /** The voter that lives on a node; `noReplica`: there is none. */
  voterOn(node: NodeId): ReplicaId {
    return this.raft.configuration.voters.find((id) => this.nodes.get(id) === node) ?? noReplica;
  }

  /** Whether a member of the group lives on this node. */
  isMember(node: NodeId): boolean {
    for (const home of this.nodes.values()) if (home === node) return true;
    return false;
  }

  get preferredLeader(): ReplicaId {
    return this.voterOn(this.preferredNode);
  }
}
