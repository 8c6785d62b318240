/** Log replication and snapshot installation, on both leader and follower (Raft §5.3, §7; thesis §10.2). */
import { noReplica, type ReplicaId } from '../base/index.js';
import { Backlog } from './backlog.js';
import type { RaftLog } from './log.js';
import type { Progress } from './progress.js';
import type { ReplicaView } from './replica-view.js';
import type { AppendRequest, AppendResponse, Entry, SnapshotMetadata, SnapshotRequest } from './types.js';

const noEntries: readonly Entry[] = [];

/**
 * Returns the last index at or below `index` whose term is at most `term`, which is where two logs may still match
 * (Raft §5.3). This lets one rejection skip a whole term. The search stops at the compacted part of the log.
 */
function lastPossibleMatch(log: Readonly<RaftLog>, index: number, term: number): number {
  let at = Math.min(index, log.lastIndex);
  while ((log.term(at) ?? 0) > term) at--;
  return at;
}

export class Replication {
  /** On the leader: there may be something to send to a follower. */
  areAppendsWanted = false;
  /** On a sole voter: appends are held back until its first entry of the term is durable. */
  isHeldBack = false;
  /** On a follower: a received snapshot that the host has not taken yet. */
  restored: SnapshotMetadata | undefined;

  constructor(private readonly replica: ReplicaView) {}

  wantAppends(): void {
    this.areAppendsWanted = true;
  }

  /** Cancels the pending appends. */
  stop(): void {
    this.areAppendsWanted = false;
  }

  /** Sends each follower as much as flow control allows. Entries of several proposals share a message. */
  sendAppends(): void {
    this.areAppendsWanted = false;
    const { isSoleVoter, log, standing } = this.replica;
    // A sole voter leads before its term is durable. After a crash it could reuse the term for entries that differ from
    // those a learner already has.
    this.isHeldBack = isSoleVoter && log.term(log.persisted) !== standing.currentTerm;
    if (this.isHeldBack) return;
    for (const [to, progress] of this.replica.followers.all) {
      while (!progress.isPaused && this.sendAppend(to, progress));
    }
  }

  /** Sends one append, or a snapshot if the entries have been compacted. Returns whether more may follow. */
  private sendAppend(to: ReplicaId, progress: Readonly<Progress>): boolean {
    const { clock, id, log, options, outbox, standing } = this.replica;
    const prevIndex = progress.nextIndex - 1;
    const source = progress.backlog !== undefined && progress.nextIndex < log.firstIndex ? progress.backlog : log;
    const prevTerm = source.term(prevIndex);
    if (prevTerm === undefined) {
      this.sendSnapshot(to, progress);
      return false;
    }
    // A follower does not respond while it installs a snapshot, so it gets only empty probes until it is done.
    const hasEntries = progress.nextIndex <= source.lastIndex && !progress.isInstalling;
    if (!hasEntries && !progress.isSuspect && progress.state !== 'probe') return false;
    const entries = hasEntries ? source.slice(progress.nextIndex, source.lastIndex, options.maxAppendBytes) : noEntries;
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

  /** See `Raft.openBacklog`. */
  openBacklog(to: ReplicaId): Backlog | undefined {
    const { followers, log, standing } = this.replica;
    const progress = followers.get(to);
    if (progress?.state !== 'snapshot' || log.installingIndex > 0) return undefined;
    progress.openBacklog(new Backlog(log.applied, log, standing.currentTerm));
    return progress.backlog;
  }

  /** See `Raft.reportSnapshot`. */
  onSnapshotEnded(to: ReplicaId, ok: boolean): void {
    const progress = this.replica.followers.get(to);
    if (progress === undefined || (progress.state !== 'snapshot' && !progress.awaitsSnapshot)) return;
    progress.snapshotEnded(ok);
    if (!ok) this.wantAppends();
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
      // The follower has committed entries that this leader lacks, so this leader was elected by voters whose disks
      // were rolled back.
      this.replica.becomeFollower(standing.currentTerm + 1, noReplica);
      return;
    }
    const isNews = progress.accepted(message.index);
    const hasCaughtUp = progress.state === 'snapshot' && progress.matchIndex + 1 >= log.firstIndex;
    // A slow disk may acknowledge old entries after the snapshot has arrived. Resuming there would need another snapshot.
    const isProbed = progress.state === 'probe' && message.index >= progress.matchIndex && !progress.isInstalling;
    if (isProbed || hasCaughtUp) progress.becomeReplicate();
    if (progress.nextIndex <= log.lastIndex) this.wantAppends();
    if (message.index >= log.committed) progress.noteCaughtUp();
    if (!isNews) return;
    proposals.maybeCommit();
    transfer.onAccepted(message.from, progress.matchIndex);
  }

  onAppendRequest(message: AppendRequest): void {
    this.replica.hearLeader(message.from);
    const { log, outbox } = this.replica;
    const { from, prevIndex, prevTerm, entries } = message;
    if (prevIndex < log.committed) {
      // A stale or duplicate append. Committed entries need no check and must not be touched
      // (docs/internals/pitfalls.md 11).
      this.acknowledge(from, log.committed);
      return;
    }
    if (log.term(prevIndex) !== prevTerm) {
      // The leader has every committed entry, so the logs match at least that far.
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
      // Send only the highest acknowledgement of a batch.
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
