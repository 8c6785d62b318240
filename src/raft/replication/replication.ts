/** Log replication and snapshot installation, on both leader and follower (Raft §5.3, §7; thesis §10.2). */
import { noReplica, type ReplicaId } from '../../base/index.js';
import type { RaftLog } from '../log.js';
import type { RaftReplicaView } from '../replica-view.js';
import type { AppendRequest, AppendResponse, RaftEntry, SnapshotMetadata, SnapshotRequest } from '../types.js';
import { FollowerBacklog } from './backlog.js';
import type { FollowerProgress } from './progress.js';

const noEntries: readonly RaftEntry[] = [];

/**
 * Returns the last index at or below `index` whose term is at most `term`, which is where two logs may still match
 * (Raft §5.3). This lets one rejection skip a whole term. The search stops at the compacted part of the log.
 */
function lastPossibleMatch(log: Readonly<RaftLog>, index: number, term: number): number {
  let matchIndex = Math.min(index, log.lastIndex);
  while ((log.term(matchIndex) ?? 0) > term) matchIndex--;
  return matchIndex;
}

export class Replication {
  /** On the leader: there may be something to send to a follower. */
  areAppendsRequested = false;
  /** On a sole voter: appends are held back until its first entry of the term is durable. */
  areAppendsDeferred = false;
  /** On a follower: a received snapshot that the host has not taken yet. */
  pendingSnapshot: SnapshotMetadata | undefined;

  constructor(private readonly replica: RaftReplicaView) {}

  requestAppends(): void {
    this.areAppendsRequested = true;
  }

  /** Cancels the pending appends. */
  stop(): void {
    this.areAppendsRequested = false;
  }

  /** Sends each follower as much as flow control allows. Entries of several proposals share a message. */
  sendAppends(): void {
    this.areAppendsRequested = false;
    const { isSoleVoter, log, roleState } = this.replica;
    // A sole voter leads before its term is durable. After a crash it could reuse the term for entries that differ from
    // those a learner already has.
    this.areAppendsDeferred = isSoleVoter && log.term(log.persisted) !== roleState.currentTerm;
    if (this.areAppendsDeferred) return;
    for (const [to, progress] of this.replica.followers.all) {
      while (!progress.isPaused && this.sendAppend(to, progress));
    }
  }

  /** Sends one append, or a snapshot if the entries have been compacted. Returns whether more may follow. */
  private sendAppend(to: ReplicaId, progress: Readonly<FollowerProgress>): boolean {
    const { clock, id, log, options, outbox, roleState } = this.replica;
    const prevIndex = progress.nextIndex - 1;
    const entrySource = progress.backlog !== undefined && progress.nextIndex < log.firstIndex ? progress.backlog : log;
    const prevTerm = entrySource.term(prevIndex);
    if (prevTerm === undefined) {
      this.sendSnapshot(to, progress);
      return false;
    }
    // A follower does not respond while it installs a snapshot, so it gets only empty probes until it is done.
    const hasEntries = progress.nextIndex <= entrySource.lastIndex && !progress.isInstallingSnapshot;
    if (!hasEntries && !progress.suspectsLostAppend && progress.state !== 'probe') return false;
    const entries = hasEntries
      ? entrySource.slice(progress.nextIndex, entrySource.lastIndex, options.maxAppendBytes)
      : noEntries;
    outbox.send({
      type: 'AppendRequest',
      from: id,
      to,
      term: roleState.currentTerm,
      prevIndex,
      prevTerm,
      entries,
      commitIndex: log.committed,
    });
    progress.onAppendSent(prevIndex + entries.length, hasEntries, clock.nowMs);
    return hasEntries;
  }

  private sendSnapshot(to: ReplicaId, progress: Readonly<FollowerProgress>): void {
    if (!progress.isActive) return;
    const { id, log, outbox, roleState } = this.replica;
    const snapshot = log.snapshotMetadata;
    progress.becomeSnapshot(snapshot.index);
    outbox.send({ type: 'SnapshotRequest', from: id, to, term: roleState.currentTerm, snapshot });
  }

  /** See `Raft.openBacklog`. */
  openBacklog(to: ReplicaId): FollowerBacklog | undefined {
    const { followers, log, roleState } = this.replica;
    const progress = followers.get(to);
    if (progress?.state !== 'snapshot' || log.installingSnapshotIndex > 0) return undefined;
    progress.openBacklog(new FollowerBacklog(log.applied, log, roleState.currentTerm));
    return progress.backlog;
  }

  /** See `Raft.reportSnapshotEnded`. */
  onSnapshotEnded(to: ReplicaId, succeeded: boolean): void {
    const progress = this.replica.followers.get(to);
    if (progress === undefined || (progress.state !== 'snapshot' && !progress.awaitsSnapshot)) return;
    progress.onSnapshotEnded(succeeded);
    if (!succeeded) this.requestAppends();
  }

  onAppendResponse(message: AppendResponse): void {
    const { clock, followers, log, proposals, roleState, leaderTransfer } = this.replica;
    const progress = followers.get(message.from);
    if (roleState.role !== 'leader' || progress === undefined) return;
    progress.recordResponse(clock.nowMs);
    if (message.rejected) {
      const { hintIndex, hintTerm } = message;
      const possibleMatch = hintTerm > 0 ? lastPossibleMatch(log, hintIndex, hintTerm) : hintIndex;
      if (progress.onRejected(message.index, possibleMatch)) this.requestAppends();
      return;
    }
    if (message.index > log.lastIndex) {
      // The follower has committed entries that this leader lacks, so this leader was elected by voters whose disks
      // were rolled back.
      this.replica.becomeFollower(roleState.currentTerm + 1, noReplica);
      return;
    }
    const hasAdvanced = progress.onAccepted(message.index);
    const hasCaughtUp = progress.state === 'snapshot' && progress.matchIndex + 1 >= log.firstIndex;
    // A slow disk may acknowledge old entries after the snapshot has arrived. Resuming there would need another snapshot.
    const isProbeAccepted =
      progress.state === 'probe' && message.index >= progress.matchIndex && !progress.isInstallingSnapshot;
    if (isProbeAccepted || hasCaughtUp) progress.becomeReplicate();
    if (progress.nextIndex <= log.lastIndex) this.requestAppends();
    if (message.index >= log.committed) progress.markCaughtUp();
    if (!hasAdvanced) return;
    proposals.maybeCommit();
    leaderTransfer.onAccepted(message.from, progress.matchIndex);
  }

  onAppendRequest(message: AppendRequest): void {
    this.replica.onLeaderContact(message.from);
    const { log, outbox } = this.replica;
    const { from, prevIndex, prevTerm, entries } = message;
    if (prevIndex < log.committed) {
      // A stale or duplicate append. Committed entries need no check and must not be touched
      // (tests/unit/pitfalls.md 11).
      this.acknowledge(from, log.committed);
      return;
    }
    if (log.term(prevIndex) !== prevTerm) {
      // The leader has every committed entry, so the logs match at least that far.
      const hintIndex = Math.max(lastPossibleMatch(log, prevIndex, prevTerm), log.committed);
      outbox.sendAfterPersist(this.appendResponse(from, prevIndex, true, hintIndex, log.term(hintIndex) ?? 0));
      return;
    }
    log.mergeEntries(entries);
    const lastNewIndex = prevIndex + entries.length;
    log.commitTo(Math.min(message.commitIndex, lastNewIndex));
    this.acknowledge(from, lastNewIndex);
  }

  onSnapshotRequest({ from, snapshot }: SnapshotRequest): void {
    this.replica.onLeaderContact(from);
    const { log } = this.replica;
    if (snapshot.index > log.committed) {
      if (log.term(snapshot.index) === snapshot.term) {
        log.commitTo(snapshot.index);
      } else {
        log.restore(snapshot);
        this.pendingSnapshot = snapshot;
      }
    }
    this.acknowledge(from, log.committed);
  }

  /** Hands out the snapshot that is to be installed. */
  takePendingSnapshot(): SnapshotMetadata | undefined {
    const { pendingSnapshot } = this;
    this.pendingSnapshot = undefined;
    return pendingSnapshot;
  }

  acknowledge(to: ReplicaId, index: number): void {
    const { outbox, roleState } = this.replica;
    const lastQueued = outbox.lastMessageAfterPersist;
    if (
      lastQueued?.type === 'AppendResponse' &&
      !lastQueued.rejected &&
      lastQueued.to === to &&
      lastQueued.term === roleState.currentTerm
    ) {
      // Send only the highest acknowledgement of a batch.
      outbox.replaceNewestAfterPersist(this.appendResponse(to, Math.max(index, lastQueued.index), false, 0, 0));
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
    const { id, roleState } = this.replica;
    return {
      type: 'AppendResponse',
      from: id,
      to,
      term: roleState.currentTerm,
      index,
      rejected,
      hintIndex,
      hintTerm,
    };
  }
}
