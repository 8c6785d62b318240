/** Detects that this node's disk is stalled or full, and transfers its leaderships to nodes that can write. */
import type { Logger } from '../../../base/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { handOverAll } from '../replicas/balance.js';

export type DiskWatchParts = {
  readonly logger: Logger;
  readonly wal: Wal;
  readonly groups: RaftGroups;
  /** A log write that takes longer than this means that the disk is stalled. */
  readonly stallMs: number;
};

export class DiskWatch {
  /** Whether the disk is stalled. The node then ignores Raft messages from its peers. */
  isStalled = false;
  stalls = 0;

  constructor(private readonly parts: DiskWatchParts) {}

  check(nowMs: number): void {
    this.checkAnswers(nowMs);
    this.checkFreeSpace(nowMs);
  }

  /**
   * Detects a log write that does not return (docs/internals/pitfalls.md 36). The node can then neither acknowledge nor
   * apply entries, so it must not lead. It transfers its leaderships and ignores its peers until the disk responds. A
   * leadership that no replica takes over ends at the next quorum check.
   */
  private checkAnswers(nowMs: number): void {
    const { wal, logger, stallMs } = this.parts;
    const { writingSinceMs } = wal;
    const isStalled = writingSinceMs !== undefined && nowMs - writingSinceMs > stallMs;
    if (isStalled === this.isStalled) return;
    this.isStalled = isStalled;
    if (!isStalled) {
      logger.warn({}, 'the disk responds again');
      return;
    }
    this.stalls++;
    logger.error(
      { waitingMs: Math.round(nowMs - writingSinceMs) },
      'the disk is unresponsive: transferring leaderships to other nodes; check the disk',
    );
    this.handOver([...this.parts.groups], nowMs);
  }

  /**
   * Transfers leaderships if this disk is full but the followers' disks are not. The leader can neither store nor apply
   * what they have committed, so its shards would be blocked while it leads. If all disks are full, it stays leader to
   * serve reads.
   */
  private checkFreeSpace(nowMs: number): void {
    const { wal, stallMs, groups } = this.parts;
    const { fullSinceMs } = wal;
    if (fullSinceMs === undefined || nowMs - fullSinceMs <= stallMs) return;
    const blocked = [...groups].filter(({ raft }) => raft.isLeader && raft.isAheadOfItsLog);
    this.handOver(blocked, nowMs);
  }

  private handOver(groups: readonly Group[], nowMs: number): void {
    handOverAll(groups, nowMs);
    // Groups that started no transfer are marked too, because the attempt wakes a quiescent leader.
    for (const group of groups) this.parts.groups.mark(group);
  }
}
