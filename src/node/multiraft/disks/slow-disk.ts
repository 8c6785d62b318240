/**
 * Detects that this node's disk is much slower than its peers' disks, and transfers its leaderships to them. A write
 * waits for the leader's disk, but not for a slow follower's, because the rest of the majority is faster.
 *
 * Invariants:
 * 1. Slowness is relative. If all disks are equally slow, as on a busy machine, none counts as slow.
 * 2. A slow disk must be healthy for a probation period before its node leads again. The period grows with each
 *    relapse.
 *
 * `disk-watch.ts` handles a disk that does not respond at all.
 */
import type { Logger, NodeId } from '../../../base/index.js';
import type { ComparedDiskSpeed } from '../../../protocol/wire/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { RaftGroups } from '../groups/groups.js';
import { giveUpLeading } from '../replicas/balance.js';
import { WriteTimes } from './write-times.js';

const checkIntervalMs = 1000;
/** A disk that writes faster than this never counts as slow, however fast the other disks are. */
const minSlowMs = 100;
const muchSlower = 5;
/**
 * How long a disk must be slow before it counts. When all disks slow down at once, each node learns of the others with
 * a delay.
 */
const suspectSeconds = 5;
/** The thresholds for recovery. They are lower than those for slowness so that the state does not flap. */
const maxWellMs = 50;
const littleSlower = 2;
const firstTrialSeconds = 10;
const longestTrialSeconds = 300;

export type SlowDiskParts = {
  readonly logger: Logger;
  readonly wal: Wal;
  readonly peers: RaftPeers;
  readonly groups: RaftGroups;
};

export type SlowDiskOf = ComparedDiskSpeed & { readonly nodeId: NodeId };

/** The lower median. */
function medianOf(times: readonly number[]): number | undefined {
  return [...times].sort((a, b) => a - b)[(times.length - 1) >> 1];
}

export class SlowDisk {
  isSlow = false;
  private readonly times = new WriteTimes();
  private dueMs = 0;
  private slowSeconds = 0;
  /** The consecutive seconds for which a slow disk has been healthy. It recovers at `trialSeconds`. */
  private wellSeconds = 0;
  private trialSeconds = firstTrialSeconds;
  /** The seconds since the disk last counted as slow. */
  private soundSeconds = 0;

  constructor(private readonly parts: SlowDiskParts) {}

  get speed(): ComparedDiskSpeed {
    const { usualMs } = this.times;
    const othersMs = this.othersMs();
    return {
      writeMs: usualMs === undefined ? null : Math.ceil(usualMs),
      othersWriteMs: othersMs ?? null,
      isSlow: this.isSlow,
    };
  }

  /**
   * Whether to decline a leadership transfer from `by`. Only a node of an older release is declined: it does not know
   * that this disk is slow, and would transfer again and again. A node that knows has a reason to transfer anyway.
   */
  isPushedToLead(by: NodeId): boolean {
    return this.isSlow && this.parts.peers.isDiskSlow(by) === undefined;
  }

  /** The slow disks of all nodes, as each node reports its own. */
  slowDisks(self: NodeId): readonly SlowDiskOf[] {
    const { peers } = this.parts;
    const slow = peers.disks().filter(({ isSlow }) => isSlow);
    const others = slow.map((disk) => ({ ...disk, othersWriteMs: this.othersMs(disk.nodeId) ?? null }));
    return this.isSlow ? [{ nodeId: self, ...this.speed }, ...others] : others;
  }

  /** The median write time of all nodes other than `except`, which defaults to this node. */
  private othersMs(except?: NodeId): number | undefined {
    const known = this.parts.peers
      .disks()
      .flatMap(({ nodeId, writeMs }) => (writeMs === null || nodeId === except ? [] : [writeMs]));
    const { usualMs } = this.times;
    if (except !== undefined && usualMs !== undefined) known.push(Math.ceil(usualMs));
    return medianOf(known);
  }

  check(nowMs: number): void {
    if (nowMs < this.dueMs) return;
    this.dueMs = nowMs + checkIntervalMs;
    const { wal, peers, groups } = this.parts;
    const lastMs = this.times.note(wal.statistics);
    const othersMs = this.othersMs();
    if (this.isSlow) this.checkForRecovery(lastMs, othersMs);
    else this.checkForSlowness(othersMs);
    peers.tellDisk(this.speed);
    if (!this.isSlow) return;
    for (const group of giveUpLeading(groups, nowMs, (node) => peers.isDiskSlow(node) === true)) groups.mark(group);
    if (lastMs === undefined) this.writeProbe();
  }

  private checkForSlowness(othersMs: number | undefined): void {
    if (++this.soundSeconds > longestTrialSeconds) this.trialSeconds = firstTrialSeconds;
    const { usualMs } = this.times;
    if (usualMs === undefined || othersMs === undefined) return;
    this.slowSeconds = usualMs < Math.max(minSlowMs, muchSlower * othersMs) ? 0 : this.slowSeconds + 1;
    if (this.slowSeconds < suspectSeconds) return;
    this.slowSeconds = 0;
    this.isSlow = true;
    this.wellSeconds = 0;
    const times = { writeMs: Math.ceil(usualMs), othersWriteMs: othersMs };
    this.parts.logger.warn(
      times,
      'the disk is much slower than those of the other nodes: transferring leaderships to them; check the disk',
    );
  }

  private checkForRecovery(lastMs: number | undefined, othersMs = 0): void {
    // A single write can take longer than the interval between two checks.
    if (lastMs === undefined) return;
    this.wellSeconds = lastMs <= Math.max(maxWellMs, littleSlower * othersMs) ? this.wellSeconds + 1 : 0;
    if (this.wellSeconds < this.trialSeconds) return;
    this.isSlow = false;
    this.soundSeconds = 0;
    this.trialSeconds = Math.min(2 * this.trialSeconds, longestTrialSeconds);
    this.parts.logger.info({}, 'the disk is as fast as those of the other nodes again');
  }

  /** Writes an empty log record as a probe. Without writes, the node would never notice that the disk has recovered. */
  private writeProbe(): void {
    const { wal, groups } = this.parts;
    if (wal.writingSinceMs !== undefined) return;
    for (const { shardId } of groups) {
      wal.appendNothing(shardId);
      wal.commit((error) => {
        if (error !== undefined) groups.fail(error);
      });
      return;
    }
  }
}
