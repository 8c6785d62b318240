/** Log replication and snapshots, from both sides (Raft §5.3, §7; thesis §10.2). */
import { noReplica, type ReplicaId } from '../base/index.js';
import type { RaftLog } from './log.js';
import type { Progress } from './progress.js';
import type { RaftReplica } from './replica.js';
import type { AppendRequest, AppendResponse, Entry, SnapshotMetadata, SnapshotRequest } from './types.js';

const noEntries: readonly Entry[] = [];

/**
 * The last index at or below `index` whose term is at most `term`: where two logs may still agree (Raft §5.3). One
 * answer skips a whole term. Where the log was compacted nothing is known, and the search ends.
 */
function lastPossibleMatch(log: Readonly<RaftLog>, index: number, term: number): number {
  let at = Math.min(index, log.lastIndex);
  while ((log.term(at) ?? 0) > term) at--;
  return at;
}

export class Replication {
  /** Leader: some follower may be sent something. */
  areAppendsWanted = false;
  /** Sole voter: appends wait for its first durable entry of the term. */
  isHeldBack = false;
  /** Follower: a snapshot that it was sent, until the host takes it. */
  restored: SnapshotMetadata | undefined;

  constructor(private readonly replica: RaftReplica) {}

  wantAppends(): void {
    this.areAppendsWanted = true;
  }

  /** Nothing is sent: this replica does not lead, or all was. */
  stop(): void {
    this.areAppendsWanted = false;
  }

  /** Sends every follower what it may be sent; entries of several proposals share a message. */
  sendAppends(): void {
    this.areAppendsWanted = false;
    const { isSoleVoter, log, standing } = this.replica;
    // A sole voter leads before its term is durable. After a crash it would give the same term to other entries than a learner has.
    this.isHeldBack = isSoleVoter && log.term(log.persisted) !== standing.currentTerm;
    if (this.isHeldBack) return;
    for (const [to, progress] of this.replica.followers.all) {
      while (!progress.isPaused && this.sendAppend(to, progress));
    }
  }

  /** One append, or a snapshot where the entries are gone; whether more may follow. */
  private sendAppend(to: ReplicaId, progress: Readonly<Progress>): boolean {
    const { clock, id, log, options, outbox, standing } = this.replica;
    const prevIndex = progress.nextIndex - 1;
    const prevTerm = log.term(prevIndex);
    if (prevTerm === undefined) {
      this.sendSnapshot(to, progress);
      return false;
    }
    // Installing takes time, in which a follower answers nothing: it is asked for no more than whether it is done.
    const hasEntries = progress.nextIndex <= log.lastIndex && !progress.isInstalling;
    if (!hasEntries && !progress.isSuspect && progress.state !== 'probe') return false;
    const entries = hasEntries ? log.slice(progress.nextIndex, log.lastIndex, options.maxAppendBytes) : noEntries;
    outbox.send({
      type: 'AppendRequest',
      from: id,
      to,
      term: standing.currentTerm,
      prevIndex,
      prevTerm,
      entries,
      commitIndex: log.committed,
    });
    progress.sentAppend(prevIndex + entries.length, hasEntries, clock.nowMs);
    return hasEntries;
  }

  private sendSnapshot(to: ReplicaId, progress: Readonly<Progress>): void {
    if (!progress.isActive) return;
    const { id, log, outbox, standing } = this.replica;
    const snapshot = log.snapshotMetadata;
    progress.becomeSnapshot(snapshot.index);
    outbox.send({ type: 'SnapshotRequest', from: id, to, term: standing.currentTerm, snapshot });
  }

  onAppendResponse(message: AppendResponse): void {
    const { clock, followers, log, proposals, standing, transfer } = this.replica;
    const progress = followers.get(message.from);
    if (standing.role !== 'leader' || progress === undefined) return;
    progress.noteAnswer(clock.nowMs);
    if (message.rejected) {
      const { hintIndex, hintTerm } = message;
      const hint = hintTerm > 0 ? lastPossibleMatch(log, hintIndex, hintTerm) : hintIndex;
      if (progress.refused(message.index, hint)) this.wantAppends();
      return;
    }
    if (message.index > log.lastIndex) {
      // The follower has committed entries that this leader lacks: voters from older disks have elected it.
      this.replica.becomeFollower(standing.currentTerm + 1, noReplica);
      return;
    }
    const isNews = progress.accepted(message.index);
    const hasCaughtUp = progress.state === 'snapshot' && progress.matchIndex + 1 >= log.firstIndex;
    const isProbed = progress.state === 'probe' && message.index >= progress.matchIndex;
    if (isProbed || hasCaughtUp) progress.becomeReplicate();
    if (progress.nextIndex <= log.lastIndex) this.wantAppends();
    else if (progress.state === 'replicate') progress.endRestoring();
    if (!isNews) return;
    proposals.maybeCommit();
    transfer.onAccepted(message.from, progress.matchIndex);
  }

  onAppendRequest(message: AppendRequest): void {
    this.replica.hearLeader(message.from);
    const { log, outbox } = this.replica;
    const { from, prevIndex, prevTerm, entries } = message;
    if (prevIndex < log.committed) {
      // Old or twice: what is committed here needs no check, and must not be touched (docs/pitfalls.md 11).
      this.acknowledge(from, log.committed);
      return;
    }
    if (log.term(prevIndex) !== prevTerm) {
      // What is committed here the leader has as well.
      const hint = Math.max(lastPossibleMatch(log, prevIndex, prevTerm), log.committed);
      outbox.sendAfterPersist(this.appendResponse(from, prevIndex, true, hint, log.term(hint) ?? 0));
      return;
    }
    log.merge(entries);
    const lastNew = prevIndex + entries.length;
    log.commitTo(Math.min(message.commitIndex, lastNew));
    this.acknowledge(from, lastNew);
  }

  onSnapshotRequest({ from, snapshot }: SnapshotRequest): void {
    this.replica.hearLeader(from);
    const { log } = this.replica;
    if (snapshot.index > log.committed) {
      if (log.term(snapshot.index) === snapshot.term) {
        log.commitTo(snapshot.index);
      } else {
        log.restore(snapshot);
        this.restored = snapshot;
      }
    }
    this.acknowledge(from, log.committed);
  }

  /** Hands out the snapshot that is to be installed. */
  takeRestored(): SnapshotMetadata | undefined {
    const { restored } = this;
    this.restored = undefined;
    return restored;
  }

  private acknowledge(to: ReplicaId, index: number): void {
    const { outbox, standing } = this.replica;
    const last = outbox.newestAfterPersist;
    if (last?.type === 'AppendResponse' && !last.rejected && last.to === to && last.term === standing.currentTerm) {
      // Only the highest acknowledgement of one batch is worth a message.
      outbox.replaceNewestAfterPersist(this.appendResponse(to, Math.max(index, last.index), false, 0, 0));
    } else {
      outbox.sendAfterPersist(this.appendResponse(to, index, false, 0, 0));
    }
  }

  private appendResponse(
    to: ReplicaId,
    index: number,
    rejected: boolean,
    hintIndex: number,
    hintTerm: number,
  ): AppendResponse {
    const { id, standing } = this.replica;
    return {
      type: 'AppendResponse',
      from: id,
      to,
      term: standing.currentTerm,
      index,
      rejected,
      hintIndex,
      hintTerm,
    };
  }
}
