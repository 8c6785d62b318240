/** Tracks whether this node's disk and its peers' disks are stalled, slow or full. `leader-transfers.ts` acts on that. */
import type { NodeId } from '../../../base/index.js';
import type { ComparedDiskSpeed, DiskSpeed } from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { DiskFitness } from '../event-loop/group-inbox.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { TickTask } from '../event-loop/ticker.js';
import { isAboutAsSlow, type NodeDiskSpeed, SlowDiskDetector } from './slow-disk.js';

export type DiskHealthDeps = HostContext & {
  readonly peers: RaftPeers;
};

/** A write counts as stalled only if the event loop was ready for its result during this share of the time limit. */
const minObservedStallShare = 1 / 4;

export class DiskHealth implements DiskFitness, TickTask {
  /** Whether another node reports that its disk is full. */
  isDiskFullOn: (node: NodeId) => boolean = () => false;
  readonly counters = { diskStalls: 0 };
  /** How long the stalled write has taken so far, or 0. */
  private stalledMs = 0;
  private readonly slowDiskDetector: SlowDiskDetector;

  constructor(private readonly deps: DiskHealthDeps) {
    this.slowDiskDetector = new SlowDiskDetector(deps);
  }

  onTick(nowMs: number, nextTickInMs: number): void {
    const { wal, groups, peers } = this.deps;
    const { isStalled: wasStalled } = this;
    this.detectStall(nowMs, wal.observeWrite(nowMs, nextTickInMs));
    const hasSampled = !groups.isShuttingDown && this.slowDiskDetector.sampleIfDue(nowMs);
    if (hasSampled || this.isStalled !== wasStalled) peers.reportDiskSpeed(this.speed);
  }

  private detectStall(nowMs: number, observedMs: number): void {
    const { wal, logger, options } = this.deps;
    const { diskStallMs } = options.limits;
    const waitingMs = Math.ceil(nowMs - (wal.writingSinceMs ?? nowMs));
    const isStalled = waitingMs > diskStallMs && observedMs > minObservedStallShare * diskStallMs;
    if (isStalled && !this.isStalled) {
      this.counters.diskStalls++;
      logger.error({ waitingMs }, 'the disk is unresponsive: transferring leaderships to other nodes; check the disk');
    } else if (!isStalled && this.isStalled) logger.warn({}, 'the disk responds again');
    this.stalledMs = isStalled ? waitingMs : 0;
  }

  /**
   * Whether a log write does not return (tests/unit/pitfalls.md 36). The node can then neither acknowledge nor apply
   * entries, so it ignores its peers. A leadership that no replica takes over ends at the next quorum check.
   */
  get isStalled(): boolean {
    return this.stalledMs > 0;
  }

  get isSlow(): boolean {
    return this.slowDiskDetector.isSlow;
  }

  get isFull(): boolean {
    return this.deps.diskSpace?.isFull === true;
  }

  /** Whether the log has waited for free space as long as a stall takes. `isFull` usually comes earlier. */
  isLogBlocked(nowMs: number): boolean {
    return nowMs - (this.deps.wal.fullSinceMs ?? nowMs) > this.deps.options.limits.diskStallMs;
  }

  get acceptsEntries(): boolean {
    return !this.deps.wal.isBacklogTooLarge;
  }

  /** Whether a node's disk is full or stalled. */
  hasFailedOn(node: NodeId): boolean {
    const isFull = node === this.deps.options.nodeId ? this.isFull : this.isDiskFullOn(node);
    return isFull || this.speedOf(node)?.isStalled === true;
  }

  /** Whether a node's disk is slow, or would be no relief for the slow disk of `leaderNode`. */
  isSlowOn(node: NodeId, leaderNode: NodeId): boolean {
    const speed = this.speedOf(node);
    return speed !== undefined && (speed.isSlow || isAboutAsSlow(speed, this.speedOf(leaderNode)));
  }

  private speedOf(node: NodeId): DiskSpeed | undefined {
    return node === this.deps.options.nodeId ? this.speed : this.deps.peers.diskSpeedOf(node);
  }

  /** The speed of this node's disk, compared with its peers' disks. */
  get speed(): ComparedDiskSpeed {
    const { speed } = this.slowDiskDetector;
    return this.isStalled ? { ...speed, writeMs: this.stalledMs, isSlow: true, isStalled: true } : speed;
  }

  /** The nodes whose disks are stalled or much slower than the rest, as far as this node knows. */
  get slowDisks(): readonly NodeDiskSpeed[] {
    const { speed } = this;
    const { slowPeerDisks } = this.slowDiskDetector;
    return speed.isSlow ? [{ nodeId: this.deps.options.nodeId, ...speed }, ...slowPeerDisks] : slowPeerDisks;
  }
}
