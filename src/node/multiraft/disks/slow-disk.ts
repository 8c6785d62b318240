/**
 * Detects that this node's disk is much slower than its peers' disks, so that it should not lead. A write
 * waits for the leader's disk, but not for a slow follower's, because the rest of the majority is faster.
 *
 * Invariants:
 * 1. Slowness is relative. If all disks are equally slow, as on a busy machine, none counts as slow.
 * 2. A slow disk must be healthy for a probation period before its node leads again. The period grows with each
 *    relapse.
 */
import type { NodeId } from '../../../base/index.js';
import type { ComparedDiskSpeed, DiskSpeed } from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { RaftPeers } from '../event-loop/peers.js';

const checkIntervalMs = 1000;
/** A disk that writes faster than this never counts as slow, however fast the other disks are. */
const minSlowMs = 100;
const slowRatio = 5;
/**
 * How long a disk must be slow before it counts. When all disks slow down at once, each node learns of the others with
 * a delay.
 */
const minSlowSeconds = 5;
/** The thresholds for recovery. They are lower than those for slowness so that the state does not flap. */
const maxHealthyMs = 50;
const recoveredRatio = 2;
const initialProbationSeconds = 10;
const maxProbationSeconds = 300;

export type SlowDiskDetectorDeps = HostContext & {
  readonly peers: RaftPeers;
};

export type NodeDiskSpeed = ComparedDiskSpeed & { readonly nodeId: NodeId };

/** Whether a disk shares the fault of a slow one, although its own node may not have concluded that yet. */
export const isAboutAsSlow = ({ writeMs }: DiskSpeed, other: DiskSpeed | undefined): boolean =>
  other?.isSlow === true && (writeMs ?? 0) >= Math.max(minSlowMs, (other.writeMs ?? 0) / recoveredRatio);

/** The lower median. */
function medianOf(writeTimes: readonly number[]): number | undefined {
  return [...writeTimes].sort((a, b) => a - b)[(writeTimes.length - 1) >> 1];
}

const windowSeconds = 5;
/** The minimum number of samples for an estimate. */
const minSamples = 3;

/**
 * Estimates the duration of a synced log write: the median of the per-second means, over recent seconds that had
 * writes. Neither one stalled write nor one bad second affects it, however few writes there are.
 */
class WriteTimeEstimator {
  private readonly meanWriteMs: number[] = [];
  private writes = 0;
  private spentMs = 0;

  /**
   * Must be called every second. Returns the mean write time since the last call, or undefined if nothing was written.
   */
  sample(syncs: number, writingMs: number): number | undefined {
    const writes = syncs - this.writes;
    const spentMs = writingMs - this.spentMs;
    this.writes = syncs;
    this.spentMs = writingMs;
    if (writes === 0) return undefined;
    this.meanWriteMs.push(spentMs / writes);
    if (this.meanWriteMs.length > windowSeconds) this.meanWriteMs.shift();
    return spentMs / writes;
  }

  get medianMs(): number | undefined {
    if (this.meanWriteMs.length < minSamples) return undefined;
    return [...this.meanWriteMs].sort((a, b) => a - b)[this.meanWriteMs.length >> 1];
  }
}

export class SlowDiskDetector {
  isSlow = false;
  /** The full durations, which this node reports. Shorter ones would make equally slow disks of its peers look slow. */
  private readonly writeTimes = new WriteTimeEstimator();
  /** The durations without waits for the event loop, by which this node judges its own disk. */
  private readonly chargedTimes = new WriteTimeEstimator();
  private nextCheckMs = 0;
  private slowSeconds = 0;
  /** The consecutive seconds for which a slow disk has been healthy. It recovers at `probationSeconds`. */
  private healthySeconds = 0;
  private probationSeconds = initialProbationSeconds;
  /** The seconds since the disk last counted as slow. */
  private secondsSinceSlow = 0;

  constructor(private readonly deps: SlowDiskDetectorDeps) {}

  get speed(): ComparedDiskSpeed {
    const { medianMs } = this.writeTimes;
    const peerMedianMs = this.peerMedianMs();
    return {
      writeMs: medianMs === undefined ? null : Math.ceil(medianMs),
      othersWriteMs: peerMedianMs ?? null,
      isSlow: this.isSlow,
    };
  }

  /** The slow disks of the other nodes, as each reports its own. */
  get slowPeerDisks(): readonly NodeDiskSpeed[] {
    const { peers } = this.deps;
    const slowPeers = peers.peerDiskSpeeds().filter(({ isSlow }) => isSlow);
    return slowPeers.map((disk) => ({ ...disk, othersWriteMs: this.peerMedianMs(disk.nodeId) ?? null }));
  }

  /** The median write time of all nodes other than `exceptNode`, which defaults to this node. */
  private peerMedianMs(exceptNode?: NodeId): number | undefined {
    const writeTimesMs = this.deps.peers
      .peerDiskSpeeds()
      .flatMap(({ nodeId, writeMs }) => (writeMs === null || nodeId === exceptNode ? [] : [writeMs]));
    const { medianMs } = this.writeTimes;
    if (exceptNode !== undefined && medianMs !== undefined) writeTimesMs.push(Math.ceil(medianMs));
    return medianOf(writeTimesMs);
  }

  /** Returns whether a sample was due. */
  sampleIfDue(nowMs: number): boolean {
    if (nowMs < this.nextCheckMs) return false;
    this.nextCheckMs = nowMs + checkIntervalMs;
    const { statistics, chargedWritingMs } = this.deps.wal;
    this.writeTimes.sample(statistics.syncs, statistics.writingMs);
    const lastWriteMs = this.chargedTimes.sample(statistics.syncs, chargedWritingMs);
    const peerMedianMs = this.peerMedianMs();
    if (this.isSlow) this.checkForRecovery(lastWriteMs, peerMedianMs);
    else this.checkForSlowness(peerMedianMs);
    if (this.isSlow && lastWriteMs === undefined) this.writeProbe();
    return true;
  }

  private checkForSlowness(peerMedianMs: number | undefined): void {
    if (++this.secondsSinceSlow > maxProbationSeconds) this.probationSeconds = initialProbationSeconds;
    const { medianMs } = this.chargedTimes;
    if (medianMs === undefined || peerMedianMs === undefined) return;
    this.slowSeconds = medianMs < Math.max(minSlowMs, slowRatio * peerMedianMs) ? 0 : this.slowSeconds + 1;
    if (this.slowSeconds < minSlowSeconds) return;
    this.slowSeconds = 0;
    this.isSlow = true;
    this.healthySeconds = 0;
    const writeTimes = { writeMs: this.speed.writeMs, othersWriteMs: peerMedianMs };
    this.deps.logger.warn(
      writeTimes,
      'the disk is much slower than those of the other nodes: they will take over its leaderships; check the disk',
    );
  }

  private checkForRecovery(lastWriteMs: number | undefined, peerMedianMs = 0): void {
    // A single write can take longer than the interval between two checks.
    if (lastWriteMs === undefined) return;
    this.healthySeconds =
      lastWriteMs <= Math.max(maxHealthyMs, recoveredRatio * peerMedianMs) ? this.healthySeconds + 1 : 0;
    if (this.healthySeconds < this.probationSeconds) return;
    this.isSlow = false;
    this.secondsSinceSlow = 0;
    this.probationSeconds = Math.min(2 * this.probationSeconds, maxProbationSeconds);
    this.deps.logger.info({}, 'the disk is as fast as those of the other nodes again');
  }

  /** Writes an empty log record as a probe. Without writes, the node would never notice that the disk has recovered. */
  private writeProbe(): void {
    const { wal, groups } = this.deps;
    if (wal.writingSinceMs !== undefined) return;
    for (const { shardId } of groups) {
      wal.appendProbe(shardId);
      wal.commit((error) => {
        if (error !== undefined) groups.fail(error);
      });
      return;
    }
  }
}
