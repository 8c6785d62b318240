/**
 * Tracks the health of this node's disk and its peers' disks, and moves leadership away from stalled, slow or full
 * ones.
 */
import type { Logger, NodeId } from '../../../base/index.js';
import type { ComparedDiskSpeed } from '../../../protocol/wire/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { Fitness } from '../event-loop/group-inbox.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { TickTask } from '../event-loop/ticker.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { DiskSpaceMonitor } from './disk-space-monitor.js';
import { DiskWatch } from './disk-watch.js';
import { FullDisk } from './full-disk.js';
import { SlowDisk, type SlowDiskOf } from './slow-disk.js';

export type DisksParts = {
  readonly logger: Logger;
  readonly wal: Wal;
  /** If absent, the disk never counts as full. */
  readonly diskSpace?: DiskSpaceMonitor;
  readonly groups: RaftGroups;
  readonly peers: RaftPeers;
  readonly options: HostOptions;
};

export class Disks implements Fitness, TickTask {
  private readonly watch: DiskWatch;
  private readonly slow: SlowDisk;
  private readonly full: FullDisk;

  constructor(private readonly parts: DisksParts) {
    this.watch = new DiskWatch({ ...parts, stallMs: parts.options.limits.diskStallMs });
    this.slow = new SlowDisk(parts);
    this.full = new FullDisk(parts);
  }

  check(nowMs: number): void {
    this.watch.check(nowMs);
    // A stopping node already transfers its leaderships to any replica that can take them.
    if (!this.parts.groups.isParting) this.slow.check(nowMs);
    this.full.check(nowMs);
  }

  get isStalled(): boolean {
    return this.watch.isStalled;
  }

  get takesEntries(): boolean {
    return !this.parts.wal.isOverrun;
  }

  refusesToLead(by: NodeId): boolean {
    return this.full.isFull || this.slow.isPushedToLead(by);
  }

  /** Whether a node reports a slow or full disk, and so should not lead. */
  isUnfit(node: NodeId): boolean {
    if (node === this.parts.options.nodeId) return this.slow.isSlow || this.full.isFull;
    return this.parts.peers.isDiskSlow(node) === true || this.full.isFullOn(node);
  }

  /** Sets the function that reports whether another node's disk is full. */
  askForFullDisks(isFullOn: (node: NodeId) => boolean): void {
    this.full.isFullOn = isFullOn;
  }

  /** The speed of this node's disk, compared with its peers' disks. */
  get speed(): ComparedDiskSpeed {
    return this.slow.speed;
  }

  /** The nodes whose disks are much slower than the rest, as far as this node knows. */
  get slowOnes(): readonly SlowDiskOf[] {
    return this.slow.slowDisks(this.parts.options.nodeId);
  }

  get counters(): { readonly diskStalls: number } {
    return { diskStalls: this.watch.stalls };
  }
}
