/**
 * The leader's replication state for one follower.
 *
 * Invariants: matchIndex < nextIndex. In `probe` at most one append is in flight, in `replicate` at most `maxInflight`,
 * and in `snapshot` none is sent.
 */
import { assert, pushOrCreate, withoutFirst } from '../../base/index.js';
import type { FollowerBacklog } from './backlog.js';

export type ProgressState = 'probe' | 'replicate' | 'snapshot';

export class FollowerProgress {
  state: ProgressState = 'probe';
  matchIndex = 0;
  /** In `replicate`: the last index of each append in flight, ascending. */
  private inflightLastIndexes: number[] = [];
  /** In `probe`: an append is in flight. */
  private probeSent = false;
  /** The index of the snapshot last sent to the follower, or requested for it from the host. */
  private snapshotIndex = 0;
  /** Set while the follower receives a snapshot, installs it, or catches up with the entries that follow it. */
  backlog: FollowerBacklog | undefined;
  /** The follower has acknowledged all committed entries at some time since its last snapshot began. */
  private hasCaughtUp = false;
  /** The latest heartbeat round that the follower acknowledged. */
  roundAcked = 0;
  /** The time of the follower's last response of any kind. */
  lastResponseMs = Number.NEGATIVE_INFINITY;
  /** The follower has responded since the last quorum check, or is assumed active until the next one. */
  private recentlyActive = false;
  /** The value of `recentlyActive` at the last quorum check. */
  private wasActiveLastPeriod = false;
  /** When the follower was last sent an append or a heartbeat. Either one tells it that there is a leader. */
  lastSentMs = Number.NEGATIVE_INFINITY;
  /** The follower has acknowledged new entries since the last heartbeat was due. */
  hasAckedSinceLastBeat = false;
  /** The follower gets staleness queries, so it needs every heartbeat. */
  needsStalenessInfo = false;
  /** An append may have been lost: send one, even if empty. */
  suspectsLostAppend = false;

  constructor(
    public nextIndex: number,
    private readonly maxInflight: number,
  ) {}

  /** The follower responded in the current or the previous quorum check period. */
  get isActive(): boolean {
    return this.recentlyActive || this.wasActiveLastPeriod;
  }

  markActive(): void {
    this.recentlyActive = true;
  }

  recordResponse(nowMs: number): void {
    this.lastResponseMs = nowMs;
    this.recentlyActive = true;
  }

  /** Starts a new quorum check period. Returns whether the follower was active in the one that ends. */
  takeActivityAndReset(): boolean {
    this.wasActiveLastPeriod = this.recentlyActive;
    this.recentlyActive = false;
    return this.wasActiveLastPeriod;
  }

  get isPaused(): boolean {
    if (this.state === 'probe') return this.probeSent;
    return this.state === 'snapshot' || this.inflightLastIndexes.length >= this.maxInflight;
  }

  becomeProbe(): void {
    this.state = 'probe';
    this.probeSent = false;
    this.inflightLastIndexes = [];
    this.nextIndex = this.matchIndex + 1;
  }

  becomeReplicate(): void {
    this.state = 'replicate';
    this.probeSent = false;
    this.inflightLastIndexes = [];
    this.nextIndex = this.matchIndex + 1;
  }

  becomeSnapshot(index: number): void {
    this.state = 'snapshot';
    this.probeSent = false;
    this.inflightLastIndexes = [];
    // A transfer that was requested earlier may still be running.
    this.snapshotIndex = this.backlog?.baseIndex ?? index;
  }

  openBacklog(backlog: FollowerBacklog): void {
    this.backlog = backlog;
    this.hasCaughtUp = false;
    this.snapshotIndex = backlog.baseIndex;
  }

  closeBacklog(): void {
    this.backlog = undefined;
  }

  /** Records the index of the snapshot that is being sent. */
  onSnapshotStarted(index: number): void {
    this.snapshotIndex = index;
    this.backlog?.advanceTo(index);
  }

  /** The follower is being sent a snapshot or has received it, and has not yet acknowledged its index. */
  get awaitsSnapshot(): boolean {
    return this.backlog !== undefined && this.matchIndex < this.snapshotIndex;
  }

  /** The follower has received the whole snapshot but has not yet reported it installed. */
  get isInstallingSnapshot(): boolean {
    return this.state === 'probe' && this.awaitsSnapshot && this.nextIndex > this.snapshotIndex;
  }

  /**
   * Called when the snapshot transfer succeeds or fails. After success, the follower's own response reports its
   * position. In case that is lost, probing starts after the snapshot, since probing before it would only lead to
   * another snapshot.
   */
  onSnapshotEnded(succeeded: boolean): void {
    this.becomeProbe();
    if (!succeeded) {
      this.closeBacklog();
      return;
    }
    this.nextIndex = Math.max(this.nextIndex, this.snapshotIndex + 1);
    this.probeSent = true;
  }

  /** Records an append up to `lastIndex`. An append without entries only checks whether the logs match. */
  onAppendSent(lastIndex: number, hasEntries: boolean, nowMs: number): void {
    assert(!this.isPaused, 'no append is sent beyond the window or during a snapshot');
    assert(this.matchIndex < this.nextIndex, 'an append must start after the entries that the follower holds');
    this.suspectsLostAppend = false;
    this.lastSentMs = nowMs;
    if (this.state === 'probe') {
      this.probeSent = true;
    } else if (hasEntries) {
      this.inflightLastIndexes = pushOrCreate(this.inflightLastIndexes, lastIndex);
      this.nextIndex = lastIndex + 1;
    }
  }

  onHeartbeatSent(nowMs: number): void {
    this.lastSentMs = nowMs;
  }

  /** Starts a new heartbeat interval. */
  beginHeartbeatInterval(): void {
    this.hasAckedSinceLastBeat = false;
  }

  /**
   * Records a heartbeat response and unpauses appends. An append may have been lost, which the next one detects, even
   * if it is empty.
   */
  onHeartbeatResponse(round: number, needsStalenessInfo: boolean): void {
    this.roundAcked = Math.max(this.roundAcked, round);
    this.needsStalenessInfo = needsStalenessInfo;
    this.probeSent = false;
    this.freeFirstInflight();
  }

  /** Called when the follower responds but has not acknowledged the whole log. */
  suspectLostAppend(): void {
    this.suspectsLostAppend = true;
  }

  /** Called when the follower has acknowledged all committed entries. */
  markCaughtUp(): void {
    this.hasCaughtUp = true;
  }

  /** Called when the follower's node is unreachable. Returns whether that interrupted replication. */
  becomeUnreachable(): boolean {
    // A follower that is still catching up keeps its backlog, because it may only be reconnecting.
    if (this.hasCaughtUp) this.closeBacklog();
    if (this.state !== 'replicate') return false;
    this.becomeProbe();
    return true;
  }

  /** Records that the follower's log matches up to `index`. Returns whether `matchIndex` advanced. */
  onAccepted(index: number): boolean {
    let ackedCount = 0;
    while (ackedCount < this.inflightLastIndexes.length && (this.inflightLastIndexes[ackedCount] as number) <= index)
      ackedCount++;
    if (ackedCount > 0) this.inflightLastIndexes = withoutFirst(this.inflightLastIndexes, ackedCount);
    this.nextIndex = Math.max(this.nextIndex, index + 1);
    if (index <= this.matchIndex) return false;
    this.matchIndex = index;
    this.backlog?.advanceTo(index);
    this.hasAckedSinceLastBeat = true;
    this.probeSent = false;
    return true;
  }

  /**
   * Records that the follower rejected an append after index `rejectedIndex`. `hintIndex` is the last index that may still match.
   * Returns false for a stale rejection of an older append, which is ignored (Raft §5.3).
   */
  onRejected(rejectedIndex: number, hintIndex: number): boolean {
    if (this.state === 'replicate') {
      if (rejectedIndex <= this.matchIndex) return false;
      this.becomeProbe();
      return true;
    }
    if (this.state === 'snapshot' || rejectedIndex !== this.nextIndex - 1) return false;
    if (this.isInstallingSnapshot) this.closeBacklog();
    this.nextIndex = Math.max(Math.min(rejectedIndex, hintIndex + 1), this.matchIndex + 1);
    this.probeSent = false;
    return true;
  }

  /** Frees one slot of a full window, so that a lost append does not block replication forever. */
  private freeFirstInflight(): void {
    if (this.inflightLastIndexes.length >= this.maxInflight) this.inflightLastIndexes.shift();
  }
}
