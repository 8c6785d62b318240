/**
 * The consensus core of one replica: a pure state machine that implements Ongaro's Raft, with pre-vote, CheckQuorum,
 * leader leases, ReadIndex, leadership transfer and joint consensus. It has no I/O, clock, randomness or promises of
 * its own, so the same inputs give the same outputs.
 *
 * The caller's duties:
 * 1. Call `step` for every message, and `tick` no later than `nextDeadlineMs`. Pass the node's monotonic clock to both.
 * 2. While `hasReady()`, take `ready()` and process it as `Ready` describes, in order. Batches may overlap.
 * 3. Report what became durable (`persisted`, `snapshotPersisted`) and what was applied (`applied`).
 * 4. Transfer snapshot data outside the core, and step a SnapshotRequest only once its data is staged.
 * 5. Stop the node if an assertion fails, because this replica's state can no longer be trusted.
 * 6. Check `rollbackContradiction` after `step`. A replica that has one accepts no more messages.
 */

import { assert, type Random, type ReplicaId } from '../base/index.js';
import type { ElectionPriority } from './election/election-timer.js';
import type { LeaderTransferResult } from './election/leader-transfer.js';
import { receiveMessage } from './inbox.js';
import { RaftReplica } from './replica.js';
import type { FollowerBacklog } from './replication/backlog.js';
import { type FollowerLag, lagBytesOf } from './replication/lag.js';
import type { FollowerProgress } from './replication/progress.js';
import type { ConfigurationRefusal, ProposalRefusal, ProposedEntry } from './replication/proposals.js';
import type {
  Configuration,
  Contradiction,
  MembershipTarget,
  RaftEntry,
  RaftInitialState,
  RaftMessage,
  RaftOptions,
  RaftRole,
  RaftStatus,
  Ready,
  SnapshotMetadata,
} from './types.js';

export type BacklogState = Pick<Readonly<FollowerBacklog>, 'baseIndex' | 'lastIndex' | 'bytes'>;

/** `isActive` means that the member responded recently. */
export type MemberProgress = Pick<Readonly<FollowerProgress>, 'state' | 'matchIndex' | 'isActive'> & {
  readonly backlog?: BacklogState | undefined;
};

export class Raft {
  private readonly replica: RaftReplica;

  constructor(options: RaftOptions, random: Random, initial: RaftInitialState, nowMs: number) {
    this.replica = new RaftReplica(options, random, initial, nowMs);
  }

  get role(): RaftRole {
    return this.replica.roleState.role;
  }

  get isLeader(): boolean {
    return this.replica.roleState.role === 'leader';
  }

  get leader(): ReplicaId {
    return this.replica.roleState.leader;
  }

  get currentTerm(): number {
    return this.replica.roleState.currentTerm;
  }

  get commitIndex(): number {
    return this.replica.log.committed;
  }

  /** Whether the group has committed entries that are not yet durable on this node. */
  get hasUnpersistedCommits(): boolean {
    return this.replica.log.committed > this.replica.log.persisted;
  }

  get appliedIndex(): number {
    return this.replica.log.applied;
  }

  get firstIndex(): number {
    return this.replica.log.firstIndex;
  }

  get lastIndex(): number {
    return this.replica.log.lastIndex;
  }

  /** The membership in force: that of the newest configuration in the log. The same object until it changes. */
  get configuration(): Configuration {
    return this.replica.configuration;
  }

  /**
   * The log index of the configuration in force. If that came from a snapshot, its entry is at or before this index.
   */
  get configurationIndex(): number {
    return this.replica.log.configurationIndex;
  }

  get isConfigurationCommitted(): boolean {
    return this.replica.log.isConfigurationCommitted;
  }

  /** The entries of [from, to], which must be in the log. For checks and diagnosis. */
  entries(from: number, to: number): readonly RaftEntry[] {
    return this.replica.log.slice(from, to, Number.POSITIVE_INFINITY);
  }

  /** When `tick` must be called next, at the latest. */
  get nextDeadlineMs(): number {
    return this.replica.nextDeadlineMs;
  }

  /** Advances time and fires the timers that are due. Does nothing before `nextDeadlineMs`. */
  tick(nowMs: number): void {
    const { replica } = this;
    replica.advanceClock(nowMs);
    replica.electionTimer.startCampaignDelay();
    if (this.isLeader) this.tickAsLeader();
    else if (replica.clock.nowMs >= replica.electionTimer.dueMs) {
      assert(!replica.electionTimer.withholdsVotes, 'the election timer must not expire during the vote hold');
      replica.election.campaign('preVote');
    }
  }

  private tickAsLeader(): void {
    const { clock, heartbeats, quorumCheck, leaderTransfer } = this.replica;
    if (clock.nowMs >= leaderTransfer.dueMs) leaderTransfer.end();
    if (clock.nowMs >= quorumCheck.dueMs) quorumCheck.stepDownUnlessQuorumActive();
    // The quorum check may have made this replica step down.
    if (this.isLeader && clock.nowMs >= heartbeats.dueMs) heartbeats.onBeatDue();
  }

  /**
   * Processes a message. A quiescent group needs `leaderContactMs`, the time when the leader's node was last heard from.
   */
  step(message: RaftMessage, nowMs: number, leaderContactMs?: number): void {
    const { replica } = this;
    replica.advanceClock(nowMs);
    // Replica ids are never reused, so a message for another id was meant for an earlier replica
    // (tests/unit/pitfalls.md 23).
    if (message.to !== replica.id || !replica.rollbackAudit.admits(message)) return;
    if (!replica.quiescence.isQuiescent || replica.quiescence.admits(message, leaderContactMs))
      receiveMessage(replica, message);
  }

  /** The proof that a member's disk was rolled back, if a message has brought one. */
  get rollbackContradiction(): Contradiction | undefined {
    return this.replica.rollbackAudit.contradiction;
  }

  /** Resumes after a contradiction, in a later term. */
  resumeInLaterTerm(): void {
    this.replica.rollbackAudit.resumeInLaterTerm();
  }

  /** Appends a command to the leader's log. It is committed only when it comes back in `committedEntries`. */
  propose(data: Buffer): ProposedEntry | ProposalRefusal {
    return this.replica.proposals.propose(data);
  }

  /**
   * Proposes a membership change (thesis §4.3). A change of voters goes through a joint configuration, which is left
   * automatically.
   */
  proposeConfiguration(target: MembershipTarget): ProposedEntry | ConfigurationRefusal {
    return this.replica.proposals.proposeConfiguration(target);
  }

  /** Requests a linearizable read by ReadIndex (thesis §6.4). The result appears in `readStates` or `droppedReads`. */
  readIndex(context: unknown): 'queued' | 'notLeader' {
    if (!this.isLeader) return 'notLeader';
    this.replica.quiescence.recordActivity();
    this.replica.readIndexQueue.add(context);
    return 'queued';
  }

  /**
   * The replica with which one exchange can confirm a read (`paired-reads.ts`): for a follower its leader, and for the
   * leader its quickest follower. It is `noReplica` if the two are not a quorum.
   */
  get readPartner(): ReplicaId {
    return this.replica.pairedReads.partner;
  }

  /** Whether this replica is a follower of `leader` in `term`. */
  isFollowerOf(leader: ReplicaId, term: number): boolean {
    return this.replica.pairedReads.isFollowerOf(leader, term);
  }

  /**
   * On the leader: the read index for the reads that arrived before `follower` was in `term`. Returns 0 unless that is
   * this leader's term and the two are a quorum.
   */
  pairedReadIndex(follower: ReplicaId, term: number): number {
    return this.replica.pairedReads.readIndexWith(follower, term);
  }

  /**
   * On a follower: commits up to a read index of the leader of `term`, if the local log has that entry. Returns whether
   * the index can be applied without waiting for entries or for the disk.
   */
  commitForRead(index: number, term: number): boolean {
    return this.replica.pairedReads.commitForRead(index, term);
  }

  /** Removes and returns every pending read. Called when the host abandons the replica. */
  takePendingReads(): readonly unknown[] {
    this.replica.lease.revoke();
    return this.replica.readIndexQueue.takeAll();
  }

  /** Whether this leader may serve reads at `leaseReadIndex` without contacting a quorum (thesis §6.4.1). */
  isLeaseValid(nowMs: number): boolean {
    return this.replica.lease.isValid(nowMs);
  }

  /** Like `isLeaseValid`, for an actual read. It also keeps the lease renewed for later reads. */
  tryUseLeaseForRead(nowMs: number): boolean {
    return this.replica.lease.tryUseForRead(nowMs);
  }

  get leaseReadIndex(): number {
    return this.replica.log.committed;
  }

  /** Revokes the lease. Only a heartbeat round or an entry that begins after this call can start a new one. */
  revokeLease(): void {
    this.replica.lease.revoke();
  }

  /**
   * The maximum staleness of the applied data in milliseconds, which is 0 on a leader with a valid lease. Returns
   * undefined if it is unknown: no leader is reachable, the group is quiescent, or this replica lags.
   */
  maxStalenessMs(nowMs: number): number | undefined {
    const { clock, stalenessTracker, lease, log } = this.replica;
    if (!this.isLeader) return stalenessTracker.maxStalenessMs(log.applied, clock.fromHostTime(nowMs));
    // Reporting 0 depends on the lease just as a lease read does.
    return lease.tryUseForRead(nowMs) && log.applied >= log.committed ? 0 : undefined;
  }

  /** A snapshot was accepted but is not installed yet, so the applied state ends before the log begins. */
  get isInstallingSnapshot(): boolean {
    return this.replica.log.applied + 1 < this.replica.log.firstIndex;
  }

  /** The entries that are not applied yet, committed or not. Must not be called while `isInstallingSnapshot`. */
  get unappliedEntries(): readonly RaftEntry[] {
    const { applied, lastIndex } = this.replica.log;
    return applied < lastIndex ? this.entries(applied + 1, lastIndex) : [];
  }

  get isQuiescent(): boolean {
    return this.replica.quiescence.isQuiescent;
  }

  /** Wakes a quiescent group, because something happened to a node that hosts one of its members. */
  wake(nowMs: number, leaderContactMs?: number): void {
    this.replica.advanceClock(nowMs);
    this.replica.quiescence.wakeForNode(leaderContactMs);
  }

  setElectionPriority(priority: ElectionPriority): void {
    this.replica.electionTimer.setPriority(priority);
  }

  transferLeadership(to: ReplicaId, nowMs: number): LeaderTransferResult {
    this.replica.advanceClock(nowMs);
    if (this.isLeader) this.replica.quiescence.recordActivity();
    return this.replica.leaderTransfer.start(to);
  }

  /** The target of the leadership transfer in flight, or `noReplica`. */
  get transferTarget(): ReplicaId {
    return this.replica.leaderTransfer.target;
  }

  /** Reports that the leader's node is unreachable. An election follows as soon as its lease has certainly expired. */
  reportLeaderUnreachable(nowMs: number): void {
    this.replica.advanceClock(nowMs);
    this.replica.quiescence.wake();
    this.replica.electionTimer.onLeaderUnreachable();
  }

  /**
   * Reports that a follower's node is unreachable. A quiescent group wakes, since it would not notice the node's
   * return.
   */
  reportUnreachable(replicaId: ReplicaId, nowMs: number): void {
    if (this.replica.followers.get(replicaId)?.becomeUnreachable() === true) this.wake(nowMs);
  }

  /**
   * Call before taking a requested snapshot. From then on the follower waits for compacted entries instead of needing another
   * snapshot, so the host must fill the backlog or close it. Returns undefined if no snapshot is to be sent now.
   */
  openBacklog(replicaId: ReplicaId): BacklogState | undefined {
    return this.replica.replication.openBacklog(replicaId);
  }

  /** Supplies the entries that follow the last one of a follower's backlog. */
  fillBacklog(replicaId: ReplicaId, entries: readonly RaftEntry[]): void {
    this.replica.followers.get(replicaId)?.backlog?.append(entries);
    if (this.isLeader) this.replica.replication.requestAppends();
  }

  closeBacklog(replicaId: ReplicaId): void {
    this.replica.followers.get(replicaId)?.closeBacklog();
  }

  /** Reports the index of the snapshot that a follower is being sent. */
  reportSnapshotStarted(replicaId: ReplicaId, index: number): void {
    this.replica.followers.get(replicaId)?.onSnapshotStarted(index);
  }

  /** Reports whether a snapshot's data may have been delivered. If so, a probe finds out whether it was installed. */
  reportSnapshotEnded(replicaId: ReplicaId, succeeded: boolean): void {
    this.replica.replication.onSnapshotEnded(replicaId, succeeded);
  }

  private get canBeginReads(): boolean {
    return this.replica.readIndexQueue.hasNewReads && this.replica.proposals.hasCommittedInTerm;
  }

  hasReady(): boolean {
    const { heartbeats, log, outbox, readIndexQueue, replication, roleState } = this.replica;
    return (
      !outbox.isEmpty ||
      replication.areAppendsRequested ||
      heartbeats.isRoundRequested ||
      log.handedToWriteIndex < log.lastIndex ||
      log.handedToApplyIndex < log.applicableIndex ||
      replication.pendingSnapshot !== undefined ||
      readIndexQueue.hasResults ||
      roleState.hasUnwrittenHardState ||
      this.canBeginReads
    );
  }

  /** Takes all pending work. */
  ready(): Ready {
    const { log, outbox, readIndexQueue, replication, roleState } = this.replica;
    this.sendRequestedMessages();
    const hardState = roleState.hasUnwrittenHardState ? roleState.takeHardState(log.committed) : undefined;
    const entries = log.takeEntriesToPersist();
    const committedEntries = log.takeEntriesToApply();
    const snapshot = replication.takePendingSnapshot();
    return {
      hardState,
      commitIndex: log.committed,
      mustSync: hardState !== undefined || entries.length > 0 || snapshot !== undefined,
      entries,
      snapshot,
      messages: outbox.takeMessages(),
      messagesAfterPersist: outbox.takeMessagesAfterPersist(),
      committedEntries,
      readStates: readIndexQueue.takeConfirmed(),
      droppedReads: readIndexQueue.takeDropped(),
    };
  }

  /**
   * The leader builds heartbeats and appends only here, so that all reads and proposals since the last `Ready` share
   * them.
   */
  private sendRequestedMessages(): void {
    const { heartbeats, replication } = this.replica;
    if (!this.isLeader) return;
    if (this.canBeginReads) this.beginReads();
    else if (heartbeats.isRoundRequested) heartbeats.broadcast();
    if (replication.areAppendsRequested) replication.sendAppends();
  }

  private beginReads(): void {
    const { heartbeats, isSoleVoter, log, proposals, readIndexQueue } = this.replica;
    proposals.assertCommittedInTerm();
    readIndexQueue.beginRound(heartbeats.round + 1, log.committed);
    heartbeats.broadcast();
    if (isSoleVoter) heartbeats.confirmRounds();
  }

  /**
   * Reports that a batch and all earlier ones are durable. The arguments identify its last entry. Call it once for each
   * batch that had entries, in order. Entries that were replaced since stay unconfirmed (tests/unit/pitfalls.md
   * 12).
   */
  persisted(lastIndex: number, lastTerm: number): void {
    const { log, proposals, replication } = this.replica;
    if (!log.markPersisted(lastIndex, lastTerm) || !this.isLeader) return;
    proposals.maybeCommit();
    if (replication.areAppendsDeferred) replication.requestAppends();
  }

  /**
   * Call before sending a message of `Ready`. An acknowledgement of an earlier term is not checked, nor one that waited
   * while a snapshot arrived, because its entries may have been replaced since they became durable.
   */
  assertMayBeSent(message: RaftMessage): void {
    if (message.type !== 'AppendResponse' || message.rejected) return;
    assert(
      message.index <= this.replica.log.persisted || message.term < this.currentTerm || this.isInstallingSnapshot,
      'only durable entries are acknowledged',
    );
  }

  /** Reports that the snapshot of a batch is installed and durable, so the state machine is at `index`. */
  snapshotPersisted(index: number): void {
    this.replica.log.onSnapshotInstalled(index);
  }

  /** The state machine has applied everything up to `index`. */
  applied(index: number): void {
    this.replica.log.appliedTo(index);
  }

  /** Discards the entries up to `index`, which must be applied. */
  compact(index: number): void {
    this.replica.log.compact(index);
  }

  /**
   * Stores the entries up to `index`, which must be applied, in packed form. Use it for entries that are unlikely to be
   * read.
   */
  pack(index: number): void {
    this.replica.log.pack(index);
  }

  /** The metadata of a snapshot at an applied index that is still in the log. */
  snapshotMetadataAt(index: number): SnapshotMetadata {
    return this.replica.log.snapshotAt(index);
  }

  /** The term of an entry, or undefined if it is not (or no longer) known. */
  term(index: number): number | undefined {
    return this.replica.log.term(index);
  }

  /** The data of the log entries in memory. */
  get logDataBytes(): number {
    return this.replica.log.allDataBytes;
  }

  /** The data of the committed entries that wait to be applied. */
  get unappliedBytes(): number {
    const { log } = this.replica;
    return log.dataBytes(Math.max(log.applied + 1, log.firstIndex), log.committed);
  }

  /** The first index such that the entries from it on take at most about `maxBytes` of memory. */
  indexForTrailingBytes(maxBytes: number): number {
    return this.replica.log.indexForTrailingBytes(maxBytes);
  }

  /**
   * The lowest index that the members being restored from a snapshot hold, or will hold after installing it. They need
   * only the log after it. Infinity if no member is being restored.
   */
  get minBacklogIndex(): number {
    return this.replica.followers.minBacklogIndex;
  }

  /** On the leader: the index up to which every other member is known to hold the log. Infinity on other replicas. */
  get minMatchIndex(): number {
    return this.replica.followers.minMatchIndex;
  }

  /** The leader's progress record for a member. Undefined on other replicas, and for the leader itself. */
  progressOf(replicaId: ReplicaId): MemberProgress | undefined {
    return this.replica.followers.get(replicaId);
  }

  /**
   * On the leader: whether the member acknowledged one of the last two heartbeats, or responded within two heartbeat
   * intervals. Such a member is a suitable target for a leadership transfer.
   */
  isResponsive(replicaId: ReplicaId): boolean {
    return this.replica.followers.isResponsive(replicaId);
  }

  /**
   * On the leader: whether a quorum was heard from within the last election timeout. If not, another replica may
   * already lead, although this one steps down up to two timeouts later. A quiescent group exchanges no messages, so
   * there only the silence of each member's node counts.
   */
  hasQuorumContact(nodeSilenceMs: (replicaId: ReplicaId) => number): boolean {
    return this.replica.followers.hasQuorumContact(nodeSilenceMs);
  }

  /** On the leader: how far another member is behind. */
  lagOf(replicaId: ReplicaId): FollowerLag {
    const progress = this.replica.followers.get(replicaId);
    return progress === undefined ? 'unknown' : lagBytesOf(this.replica.log, progress);
  }

  /** On a follower: the number of committed entries that it has not applied, or 0 if it keeps up. */
  get overdueEntries(): number {
    return this.isLeader ? 0 : this.replica.heartbeats.catchUpTracker.overdueEntries(this.replica.log.applied);
  }

  get status(): RaftStatus {
    return statusOf(this.replica);
  }
}

/** A replica's status report, for operators and for leader balancing. */
const statusOf = ({ id, roleState, log, leaderTransfer, followers }: RaftReplica): RaftStatus => ({
  replicaId: id,
  role: roleState.role,
  leader: roleState.leader,
  currentTerm: roleState.currentTerm,
  votedFor: roleState.votedFor,
  commitIndex: log.committed,
  appliedIndex: log.applied,
  firstIndex: log.firstIndex,
  lastIndex: log.lastIndex,
  persistedIndex: log.persisted,
  configuration: log.configuration,
  transferringTo: leaderTransfer.target,
  progress: [...followers.all].map(([replicaId, progress]) => ({
    replicaId,
    matchIndex: progress.matchIndex,
    nextIndex: progress.nextIndex,
    state: progress.state,
    recentlyActive: progress.isActive,
  })),
});
