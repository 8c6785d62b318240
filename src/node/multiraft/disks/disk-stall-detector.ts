/**
 * Detects that writes to the log stall, or fail for lack of space, and transfers this node's leaderships to nodes that
 * can write. `full-disk.ts` acts earlier, on the space monitor's report.
 */
import type { Logger } from '../../../base/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { transferAllLeaderships } from '../replicas/balance.js';

export type DiskStallDetectorDeps = {
  readonly logger: Logger;
  readonly wal: Wal;
  readonly groups: RaftGroups;
  /** A log write that takes longer than this means that the disk is stalled. */
  readonly stallTimeoutMs: number;
};

export class DiskStallDetector {
  /** Whether the disk is stalled. The node then ignores Raft messages from its peers. */
  isStalled = false;
  stallCount = 0;

  constructor(private readonly deps: DiskStallDetectorDeps) {}

  onTick(nowMs: number): void {
    this.detectStall(nowMs);
    this.transferIfLogFull(nowMs);
  }

  /**
   * Detects a log write that does not return (docs/internals/pitfalls.md 36). The node can then neither acknowledge nor
   * apply entries, so it must not lead. It transfers its leaderships and ignores its peers until the disk responds. A
   * leadership that no replica takes over ends at the next quorum check.
   */
  private detectStall(nowMs: number): void {
    const { wal, logger, stallTimeoutMs } = this.deps;
    const { writingSinceMs } = wal;
    const isStalled = writingSinceMs !== undefined && nowMs - writingSinceMs > stallTimeoutMs;
    if (isStalled === this.isStalled) return;
    this.isStalled = isStalled;
    if (!isStalled) {
      logger.warn({}, 'the disk responds again');
      return;
    }
    this.stallCount++;
    logger.error(
      { waitingMs: Math.round(nowMs - writingSinceMs) },
      'the disk is unresponsive: transferring leaderships to other nodes; check the disk',
    );
    this.transferLeaderships([...this.deps.groups], nowMs);
  }

  /**
   * Transfers leaderships if this disk is full but the followers' disks are not. The leader can neither store nor apply
   * what they have committed, so its shards would be blocked while it leads. If all disks are full, it stays leader to
   * serve reads.
   */
  private transferIfLogFull(nowMs: number): void {
    const { wal, stallTimeoutMs, groups } = this.deps;
    const { fullSinceMs } = wal;
    if (fullSinceMs === undefined || nowMs - fullSinceMs <= stallTimeoutMs) return;
    const blockedGroups = [...groups].filter(({ raft }) => raft.isLeader && raft.hasUnpersistedCommits);
    this.transferLeaderships(blockedGroups, nowMs);
  }

  private transferLeaderships(groups: readonly RaftGroup[], nowMs: number): void {
    transferAllLeaderships(groups, nowMs);
    // Groups that started no transfer are marked too, because the attempt wakes a quiescent leader.
    for (const group of groups) this.deps.groups.markForTurn(group);
  }
}
