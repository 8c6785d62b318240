/**
 * Cluster time: the median of the nodes' wall clocks, so that one skewed clock harms no data. A peer's clock is stored
 * as an offset from the local monotonic clock. A jump of the local wall clock then shows at once, even during a
 * partition. This class does no I/O; `clock-poll.ts` takes the readings.
 *
 * Invariants:
 * 1. A node uses its own wall clock while that is within `clockToleranceMs` of the median, and the median otherwise.
 * 2. Nodes report their own wall clocks, never the median, so an error does not feed back.
 * 3. A value is removed as expired only when recent readings show that the clocks of a majority of its replicas have
 *    passed its expiry.
 */
import { type Clock, highest, lowest, type NodeId, type Timer } from '../../../base/index.js';

/** Clocks that differ by no more than this agree. */
export const clockToleranceMs = 1000;
/**
 * A reading older than this does not count towards the removal of a value, because that clock may have been corrected
 * since.
 */
const maxReadingAgeMs = 3000;
/** After its clock jumps ahead, a node without peers waits this long before it removes values by the new time. */
const clockJumpDistrustMs = 3_600_000;

type ClockReading = { readonly wallMs: number; readonly atMs: number };

const offsetOf = ({ wallMs, atMs }: ClockReading): number => wallMs - atMs;
const areWithinTolerance = (aMs: number, bMs: number): boolean => Math.abs(aMs - bMs) <= clockToleranceMs;

export class ClusterTime implements Clock {
  /** Called when `wallMs` returns the cluster's time because the local wall clock disagrees with it. */
  onLocalClockOverruled: () => void = () => {};
  private readonly readings = new Map<NodeId, ClockReading>();
  /** The offset of the median from the monotonic clock; undefined until two clocks have agreed. */
  private medianOffsetMs: number | undefined;
  private hasPeers = false;
  /**
   * A trusted reading of the local wall clock: the one at the start, and later the last one that had not jumped ahead
   * or had outlasted `clockJumpDistrustMs`.
   */
  private trustedReading: ClockReading;
  /** A lower bound on the current time, taken from the data that the node had at its start. */
  private floorMs = 0;

  constructor(readonly localClock: Clock) {
    this.trustedReading = { wallMs: localClock.wallMs(), atMs: localClock.nowMs() };
  }

  nowMs(): number {
    return this.localClock.nowMs();
  }

  after(delayMs: number, action: () => void): Timer {
    return this.localClock.after(delayMs, action);
  }

  defer(action: () => void): void {
    this.localClock.defer(action);
  }

  /**
   * The time by which this node stamps writes and hides expired values. While the clocks disagree it is the earliest of
   * them.
   */
  wallMs(): number {
    const localMs = this.localClock.wallMs();
    if (!this.hasPeers) return localMs;
    const agreedMs =
      this.medianOffsetMs === undefined ? lowest(this.candidateTimes()) : this.medianOffsetMs + this.localClock.nowMs();
    if (areWithinTolerance(localMs, agreedMs) || !Number.isFinite(agreedMs)) return localMs;
    this.onLocalClockOverruled();
    return Math.round(agreedMs);
  }

  /**
   * The time from which a TTL counts. While the clocks disagree it is the latest of them, so that no value expires
   * early.
   */
  ttlStartMs(): number {
    const wallMs = this.wallMs();
    if (this.isConfirmed) return wallMs;
    const latestMs = highest([wallMs, ...this.candidateTimes()]);
    return areWithinTolerance(wallMs, latestMs) ? wallMs : Math.round(latestMs);
  }

  /**
   * How far `ttlStartMs` is ahead of `wallMs` while the clocks disagree. A leader adds this to a TTL, since its log
   * entries are stamped with `wallMs`.
   */
  get ttlSkewMarginMs(): number {
    if (this.isConfirmed) return 0;
    const [wallMs, startMs] = [this.wallMs(), this.ttlStartMs()];
    return areWithinTolerance(wallMs, startMs) ? 0 : startMs - wallMs;
  }

  /** Whether clocks have agreed on the time, or this node has no peers. */
  get isConfirmed(): boolean {
    return this.medianOffsetMs !== undefined || !this.hasPeers;
  }

  /** Whether every known clock is behind the timestamps in this node's data, so that none can be right. */
  get isTimeUnknown(): boolean {
    return !this.isConfirmed && this.candidateTimes().length === 0;
  }

  /** How far the local wall clock is ahead of the cluster time (negative if behind), or 0 if they agree. */
  get errorMs(): number {
    const localMs = this.localClock.wallMs();
    const correctMs = this.isTimeUnknown ? this.floorMs : this.wallMs();
    return areWithinTolerance(localMs, correctMs) ? 0 : localMs - correctMs;
  }

  /** The times that may be right while there is no median. */
  private candidateTimes(): readonly number[] {
    const nowMs = this.localClock.nowMs();
    const otherTimes = [this.trustedReading, ...this.readings.values()].map((reading) => offsetOf(reading) + nowMs);
    return [this.localClock.wallMs(), ...otherTimes].filter((wallMs) => wallMs >= this.floorMs - clockToleranceMs);
  }

  /**
   * The time up to which expired values may be removed from a shard with these replicas, or 0 if too few of their
   * clocks were read recently.
   */
  expiredUpToMs(replicas: readonly NodeId[], self: NodeId): number {
    const [nowMs, wallMs] = [this.localClock.nowMs(), this.wallMs()];
    if (!this.hasPeers) return Math.min(wallMs, Math.round(offsetOf(this.trustedReading) + nowMs) + clockToleranceMs);
    if (this.medianOffsetMs === undefined && this.readings.size === 0) return 0;
    const replicaTimesMs = replicas.map((node) => {
      if (node === self) return wallMs;
      const reading = this.readings.get(node);
      return reading !== undefined && nowMs - reading.atMs <= maxReadingAgeMs ? reading.wallMs : 0;
    });
    return Math.min(wallMs, replicaTimesMs.sort((a, b) => b - a)[replicas.length >> 1] ?? 0);
  }

  get peersWithReadings(): readonly NodeId[] {
    return [...this.readings.keys()];
  }

  /** Whether a time that the peer has just sent fits the last reading of its clock. */
  matchesLastReading(node: NodeId, wallMs: number): boolean {
    const reading = this.readings.get(node);
    return reading !== undefined && areWithinTolerance(wallMs, offsetOf(reading) + this.localClock.nowMs());
  }

  raiseFloor(wallMs: number): void {
    this.floorMs = Math.max(this.floorMs, wallMs);
  }

  /** Records that the peer's wall clock showed `wallMs` at the local monotonic time `atMs`. */
  recordReading(node: NodeId, wallMs: number, atMs: number): void {
    this.readings.set(node, { wallMs, atMs });
    this.hasPeers = true;
    this.updateMedian();
  }

  /**
   * Discards the readings that are off the median, and returns their nodes. Such a clock may have been corrected since,
   * and its old reading must not form a majority with the next wrong clock.
   */
  discardOutlierReadings(): readonly NodeId[] {
    const { medianOffsetMs } = this;
    if (medianOffsetMs === undefined) return [];
    const outliers = [...this.readings].filter(([, reading]) => !areWithinTolerance(offsetOf(reading), medianOffsetMs));
    for (const [node] of outliers) this.readings.delete(node);
    return outliers.map(([node]) => node);
  }

  /** Called regularly, with the other nodes of the cluster. */
  updatePeers(peers: readonly NodeId[]): void {
    this.hasPeers = peers.length > 0;
    const members = new Set(peers);
    for (const node of this.peersWithReadings) if (!members.has(node)) this.readings.delete(node);
    this.updateMedian();
    const localReading = { wallMs: this.localClock.wallMs(), atMs: this.localClock.nowMs() };
    const isSteady =
      offsetOf(localReading) <= offsetOf(this.trustedReading) + clockToleranceMs ||
      localReading.atMs - this.trustedReading.atMs > clockJumpDistrustMs;
    if (this.isConfirmed && isSteady) this.trustedReading = localReading;
  }

  /**
   * Updates the median. With an even number of clocks the previous median breaks the tie, since the clock that jumped
   * is the wrong one.
   */
  private updateMedian(): void {
    if (this.readings.size === 0) return;
    const localMs = this.localClock.wallMs() - this.localClock.nowMs();
    const offsets = [localMs, ...[...this.readings.values()].map(offsetOf)].sort((a, b) => a - b);
    const lowMs = offsets[(offsets.length - 1) >> 1] as number;
    const highMs = offsets[offsets.length >> 1] as number;
    if (this.medianOffsetMs === undefined && !areWithinTolerance(lowMs, highMs)) return;
    this.medianOffsetMs = Math.min(highMs, Math.max(lowMs, this.medianOffsetMs ?? localMs));
  }
}
