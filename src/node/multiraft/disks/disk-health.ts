/**
 * Tracks the health of this node's disk and its peers' disks, and moves leadership away from stalled, slow or full
 * ones.
 */
import type { Logger, NodeId } from '../../../base/index.js';
import type { ComparedDiskSpeed } from '../../../protocol/wire/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { DiskFitness } from '../event-loop/group-inbox.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { TickTask } from '../event-loop/ticker.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { DiskSpaceMonitor } from './disk-space-monitor.js';
import { DiskStallDetector } from './disk-stall-detector.js';
import { FullDiskHandler } from './full-disk.js';
import { type NodeDiskSpeed, SlowDiskDetector } from './slow-disk.js';

export type DiskHealthDeps = {
  readonly logger: Logger;
  readonly wal: Wal;
  /** If absent, the disk never counts as full. */
  readonly diskSpace?: DiskSpaceMonitor;
  readonly groups: RaftGroups;
  readonly peers: RaftPeers;
  readonly options: HostOptions;
};

export class DiskHealth implements DiskFitness, TickTask {
  private readonly stallDetector: DiskStallDetector;
  private readonly slowDiskDetector: SlowDiskDetector;
  private readonly fullDiskHandler: FullDiskHandler;

  constructor(private readonly deps: DiskHealthDeps) {
    this.stallDetector = new DiskStallDetector({ ...deps, stallTimeoutMs: deps.options.limits.diskStallMs });
    this.slowDiskDetector = new SlowDiskDetector(deps);
    this.fullDiskHandler = new FullDiskHandler(deps);
  }

  onTick(nowMs: number): void {
    this.stallDetector.onTick(nowMs);
    // A stopping node already transfers its leaderships to any replica that can take them.
    if (!this.deps.groups.isShuttingDown) this.slowDiskDetector.onTick(nowMs);
    this.fullDiskHandler.onTick(nowMs);
  }

  get isStalled(): boolean {
    return this.stallDetector.isStalled;
  }

  get acceptsEntries(): boolean {
    return !this.deps.wal.isBacklogTooLarge;
  }

  declinesLeadership(fromNode: NodeId): boolean {
    return this.fullDiskHandler.isFull || this.slowDiskDetector.declinesTransferFrom(fromNode);
  }

  /** Whether a node reports a slow or full disk, and so should not lead. */
  hasUnfitDisk(node: NodeId): boolean {
    if (node === this.deps.options.nodeId) return this.slowDiskDetector.isSlow || this.fullDiskHandler.isFull;
    return this.deps.peers.isDiskSlow(node) === true || this.fullDiskHandler.isDiskFullOn(node);
  }

  /** Sets the function that reports whether another node's disk is full. */
  setFullDiskLookup(isDiskFullOn: (node: NodeId) => boolean): void {
    this.fullDiskHandler.isDiskFullOn = isDiskFullOn;
  }

  /** The speed of this node's disk, compared with its peers' disks. */
  get speed(): ComparedDiskSpeed {
    return this.slowDiskDetector.speed;
  }

  /** The nodes whose disks are much slower than the rest, as far as this node knows. */
  get slowDisks(): readonly NodeDiskSpeed[] {
    return this.slowDiskDetector.slowDisks(this.deps.options.nodeId);
  }

  get counters(): { readonly diskStalls: number } {
    return { diskStalls: this.stallDetector.stallCount };
  }
}
