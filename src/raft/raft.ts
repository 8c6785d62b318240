/**
 * The consensus core of one replica: a pure state machine after Ongaro's Raft, with pre-vote, check-quorum, leader
 * leases, ReadIndex, leadership transfer and joint consensus. No I/O, no clock, no randomness of its own, no promises:
 * the same inputs give the same outputs.
 *
 * The caller's duties:
 * 1. Call `step` for every message, `tick` no later than `nextDeadlineMs`; pass the node's monotonic clock with both.
 * 2. While `hasReady()`, take `ready()` and do with it what `Ready` says, in order; batches may overlap.
 * 3. Tell it what became durable (`persisted`, `snapshotPersisted`) and what was applied (`applied`).
 * 4. Move the bytes of snapshots beside it; step a SnapshotRequest only once they are staged.
 * 5. An assertion that fails means this replica's state cannot be trusted: stop the node.
 * 6. After `step`, look at `contradiction`: a replica that has one takes no more messages.
 */
import type { Random, ReplicaId } from '../base/index.js';
import { receive } from './inbox.js';
import type { TransferAnswer } from './leader-transfer.js';
import type { Progress } from './progress.js';
import type { ConfigurationRefusal, ProposalRefusal, Proposed } from './proposals.js';
import { RaftReplica } from './replica.js';
import { statusOf } from './status.js';
import type {
  Configuration,
  Contradiction,
  Entry,
  MembershipTarget,
  Message,
  RaftInitialState,
  RaftOptions,
  RaftStatus,
  Ready,
  Role,
  SnapshotMetadata,
} from './types.js';

export type { ConfigurationRefusal, ProposalRefusal, Proposed } from './proposals.js';

/** `isActive`: it answered lately. */
export type MemberProgress = Pick<Readonly<Progress>, 'state' | 'matchIndex' | 'isActive'>;

export class Raft {
  private readonly replica: RaftReplica;

  constructor(options: RaftOptions, random: Random, initial: RaftInitialState, nowMs: number) {
    this.replica = new RaftReplica(options, random, initial, nowMs);
  }

  get role(): Role {
    return this.replica.standing.role;
  }

  get isLeader(): boolean {
    return this.replica.standing.role === 'leader';
  }

  get leader(): ReplicaId {
    return this.replica.standing.leader;
  }

  get currentTerm(): number {
    return this.replica.standing.currentTerm;
  }

  get commitIndex(): number {
    return this.replica.log.committed;
  }

  /** Whether others hold, and have committed, what is not durable here yet. */
  get isAheadOfItsLog(): boolean {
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

  /** Where in the log the configuration in force stands; that of a snapshot at or before the snapshot's index. */
  get configurationIndex(): number {
    return this.replica.log.configurationIndex;
  }

  /** Whether the configuration in force is committed. */
  get isConfigurationCommitted(): boolean {
    return this.replica.log.isConfigurationCommitted;
  }

  /** The entries of [from, to], which must be in the log: for checks and diagnosis. */
  entries(from: number, to: number): readonly Entry[] {
    return this.replica.log.slice(from, to, Number.POSITIVE_INFINITY);
  }

  /** When `tick` must be called next, at the latest. */
  get nextDeadlineMs(): number {
    return this.replica.nextDeadlineMs;
  }

  /** Time has passed. Does nothing before `nextDeadlineMs`. */
  tick(nowMs: number): void {
    const { replica } = this;
    replica.advanceClock(nowMs);
    replica.electionTimer.begin();
    if (this.isLeader) this.tickAsLeader();
    else if (replica.clock.nowMs >= replica.electionTimer.dueMs) replica.election.campaign('preVote');
  }

  private tickAsLeader(): void {
    const { clock, heartbeats, quorumCheck, transfer } = this.replica;
    if (clock.nowMs >= transfer.dueMs) transfer.end();
    if (clock.nowMs >= quorumCheck.dueMs) quorumCheck.check();
    // The check of the quorum may have ended this leadership; then there is nothing left to beat.
    if (this.isLeader && clock.nowMs >= heartbeats.dueMs) heartbeats.beat();
  }

  /** A message for this replica. `leaderHeardMs`: when its leader's node was last heard, for a quiet group. */
  step(message: Message, nowMs: number, leaderHeardMs?: number): void {
    const { replica } = this;
    replica.advanceClock(nowMs);
    // A replica id is never used again: whatever is for another one is for the past (docs/pitfalls.md 23).
    if (message.to !== replica.id || !replica.audit.admits(message)) return;
    // The answer to a leader's last word before the quiet is the one message that does not end it.
    if (message.type !== 'HeartbeatResponse') replica.quiet.wake(leaderHeardMs);
    receive(replica, message);
  }

  /** The proof that a member's disk was rolled back, if a message has brought one. */
  get contradiction(): Contradiction | undefined {
    return this.replica.audit.contradiction;
  }

  /** Goes on after a contradiction, in a later term. */
  leaveTerm(): void {
    this.replica.audit.leaveTerm();
  }

  /** Appends a command to the leader's log. It is committed only when it comes back in `committedEntries`. */
  propose(data: Buffer): Proposed | ProposalRefusal {
    return this.replica.proposals.propose(data);
  }

  /** Changes the membership (thesis §4.3): joint where voters change; the joint state is left by itself. */
  proposeConfiguration(target: MembershipTarget): Proposed | ConfigurationRefusal {
    return this.replica.proposals.proposeConfiguration(target);
  }

  /** Asks for a linearizable read (thesis §6.4); answered in `readStates`, or in `droppedReads`. */
  readIndex(context: unknown): 'queued' | 'notLeader' {
    if (!this.isLeader) return 'notLeader';
    this.replica.quiet.noteActivity();
    this.replica.reads.add(context);
    return 'queued';
  }

  /** Takes back every read that was not answered: the replica is given up. */
  takeReads(): readonly unknown[] {
    this.replica.lease.revoke();
    return this.replica.reads.takeAll();
  }

  /** Whether this leader may serve reads at `leaseReadIndex` without asking anyone (thesis §6.4.1). */
  leaseValid(nowMs: number): boolean {
    return this.replica.lease.isValid(nowMs);
  }

  /** The same for a read that is there to be served; the lease is kept alive for those that follow it. */
  askLease(nowMs: number): boolean {
    return this.replica.lease.ask(nowMs);
  }

  get leaseReadIndex(): number {
    return this.replica.log.committed;
  }

  /** The lease is void until a heartbeat round that begins after this. */
  voidLease(): void {
    this.replica.lease.revoke();
  }

  /**
   * How old data can be that reach to what is applied, in milliseconds; undefined: nobody knows (there is no leader in
   * reach, the group is quiet, or this replica lags). 0 on a leader under lease.
   */
  dataAgeMs(nowMs: number): number | undefined {
    const { clock, freshness, lease, log } = this.replica;
    if (!this.isLeader) return freshness.ageMs(log.applied, clock.at(nowMs));
    // Such an answer rests on the lease as much as a read under it.
    return lease.ask(nowMs) && log.applied >= log.committed ? 0 : undefined;
  }

  /** A snapshot was accepted that is not installed yet: what is applied ends before the log begins. */
  get isRestoring(): boolean {
    return this.replica.log.applied + 1 < this.replica.log.firstIndex;
  }

  /** Entries that are not applied yet, committed or not. Not while `isRestoring`. */
  get unapplied(): readonly Entry[] {
    const { applied, lastIndex } = this.replica.log;
    return applied < lastIndex ? this.entries(applied + 1, lastIndex) : [];
  }

  get isQuiescent(): boolean {
    return this.replica.quiet.isQuiet;
  }

  /** A quiet group has reason to look around: something happened to a node that holds one of its members. */
  wake(nowMs: number, leaderHeardMs?: number): void {
    this.replica.advanceClock(nowMs);
    this.replica.quiet.wake(leaderHeardMs);
  }

  transferLeadership(to: ReplicaId, nowMs: number): TransferAnswer {
    this.replica.advanceClock(nowMs);
    if (this.isLeader) this.replica.quiet.noteActivity();
    return this.replica.transfer.begin(to);
  }

  /** Nobody listens on the leader's node: an election follows as soon as its lease has certainly run out. */
  leaderUnreachable(nowMs: number): void {
    this.replica.advanceClock(nowMs);
    this.replica.quiet.wake();
    this.replica.electionTimer.loseLeader();
  }

  /** Nobody listens on a follower's node. A quiet group would not find out when it is there again: it wakes. */
  reportUnreachable(replica: ReplicaId, nowMs: number): void {
    if (this.replica.followers.get(replica)?.becomeUnreachable() === true) this.wake(nowMs);
  }

  /** The snapshot that goes to a follower is of this index, or of a later one: the log after it will be needed. */
  snapshotBegun(replica: ReplicaId, index: number): void {
    const progress = this.replica.followers.get(replica);
    if (progress?.state === 'snapshot') progress.snapshotBegun(index);
  }

  /** The bytes of a snapshot were delivered and accepted, or were not. */
  reportSnapshot(replica: ReplicaId, ok: boolean): void {
    const progress = this.replica.followers.get(replica);
    if (progress?.state !== 'snapshot') return;
    progress.snapshotEnded(ok);
    if (!ok) this.replica.replication.wantAppends();
  }

  private get mayBeginReads(): boolean {
    return this.replica.reads.hasArrived && this.replica.proposals.hasCommittedInTerm;
  }

  hasReady(): boolean {
    const { heartbeats, log, outbox, reads, replication, standing } = this.replica;
    return (
      !outbox.isEmpty ||
      replication.areAppendsWanted ||
      heartbeats.isWanted ||
      log.handedOut < log.lastIndex ||
      log.handedToApply < log.applicableIndex ||
      replication.restored !== undefined ||
      reads.hasAnswers ||
      standing.isUnwritten ||
      this.mayBeginReads
    );
  }

  /** Takes everything there is to do. */
  ready(): Ready {
    const { log, outbox, reads, replication, standing } = this.replica;
    this.sendWhatIsWanted();
    const hardState = standing.isUnwritten ? standing.takeHardState(log.committed) : undefined;
    const entries = log.takeUnwritten();
    const committedEntries = log.takeApplicable();
    const snapshot = replication.takeRestored();
    return {
      hardState,
      commitIndex: log.committed,
      mustSync: hardState !== undefined || entries.length > 0 || snapshot !== undefined,
      entries,
      snapshot,
      messages: outbox.takeMessages(),
      messagesAfterPersist: outbox.takeMessagesAfterPersist(),
      committedEntries,
      readStates: reads.takeAnswered(),
      droppedReads: reads.takeDropped(),
    };
  }

  /** A leader's heartbeats and appends are made here, so that what came since the last time shares them. */
  private sendWhatIsWanted(): void {
    const { heartbeats, replication } = this.replica;
    if (!this.isLeader) return;
    if (this.mayBeginReads) this.beginReads();
    else if (heartbeats.isWanted) heartbeats.broadcast();
    if (replication.areAppendsWanted) replication.sendAppends();
  }

  private beginReads(): void {
    const { heartbeats, isSoleVoter, log, reads } = this.replica;
    reads.begin(heartbeats.round + 1, log.committed);
    heartbeats.broadcast();
    if (isSoleVoter) heartbeats.confirmRounds();
  }

  /**
   * A batch is durable, and every earlier one: (index, term) of the last of its entries. Call it once for each batch
   * that had entries, in order. What was replaced since stays unconfirmed (docs/pitfalls.md 12).
   */
  persisted(lastIndex: number, lastTerm: number): void {
    const { log, proposals, replication } = this.replica;
    if (!log.writtenTo(lastIndex, lastTerm) || !this.isLeader) return;
    proposals.maybeCommit();
    if (replication.isHeldBack) replication.wantAppends();
  }

  /** The snapshot of a batch was installed and is durable: the state machine stands at `index`. */
  snapshotPersisted(index: number): void {
    this.replica.log.installed(index);
  }

  /** The state machine has applied everything up to `index`. */
  applied(index: number): void {
    this.replica.log.appliedTo(index);
  }

  /** Forgets the entries up to `index`, which must be applied. */
  compact(index: number): void {
    this.replica.log.compact(index);
  }

  /** Keeps the entries up to `index`, which must be applied, as bytes: nobody is likely to ask for them. */
  pack(index: number): void {
    this.replica.log.pack(index);
  }

  /** A snapshot of an applied index that is still in the log, by reference. */
  takeSnapshotMetadata(index: number): SnapshotMetadata {
    return this.replica.log.snapshotAt(index);
  }

  /** The term of an entry; undefined when it is not known (any more). */
  term(index: number): number | undefined {
    return this.replica.log.term(index);
  }

  /** The first index such that the entries from it on take at most about `maxBytes` of memory. */
  indexForTrailingBytes(maxBytes: number): number {
    return this.replica.log.indexForTrailingBytes(maxBytes);
  }

  /**
   * Up to here the log is held by every member that a snapshot brings up, or will be once it is installed: what follows is all that
   * they need. Infinity: there is none.
   */
  get restoredTo(): number {
    return this.replica.followers.restoredTo;
  }

  /** Every other member is known to hold the log up to here: a leader knows, for the others it is Infinity. */
  get heldByAll(): number {
    return this.replica.followers.heldByAll;
  }

  /** What a leader knows of one member; undefined on others, and of itself. */
  progressOf(replica: ReplicaId): MemberProgress | undefined {
    return this.replica.followers.get(replica);
  }

  /** Leader: whether the member answered one of the last two heartbeats, or anything in the time of two, so that it may be asked to lead. */
  isResponsive(replica: ReplicaId): boolean {
    return this.replica.followers.isResponsive(replica);
  }

  /**
   * Leader: whether a quorum was heard within the last election timeout. If not, another replica may lead already, although this one steps down
   * up to two timeouts later. A quiet group exchanges no messages, so there only the silence of each member's node counts.
   */
  hearsQuorum(nodeSilenceMs: (replica: ReplicaId) => number): boolean {
    return this.replica.followers.hearsQuorum(nodeSilenceMs);
  }

  get status(): RaftStatus {
    return statusOf(this.replica);
  }
}
