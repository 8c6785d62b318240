/**
 * Cluster time: the median of the nodes' wall clocks, so that one skewed clock harms no data. A peer's clock is stored
 * as an offset from the local monotonic clock. A jump of the local wall clock then shows at once, even during a
 * partition. This class does no I/O; `clock-poll.ts` takes the readings.
 *
 * Invariants:
 * 1. A node uses its own wall clock while that is within `toleranceMs` of the median, and the median otherwise.
 * 2. Nodes report their own wall clocks, never the median, so an error does not feed back.
 * 3. A value is removed as expired only when recent readings show that the clocks of a majority of its replicas have
 *    passed its expiry.
 */
import { type Clock, highest, lowest, type NodeId, type Timer } from '../../../base/index.js';

/** Clocks that differ by no more than this agree. */
export const toleranceMs = 1000;
/**
 * A reading older than this does not count towards the removal of a value, because that clock may have been corrected
 * since.
 */
const freshMs = 3000;
/** After its clock jumps ahead, a node without peers waits this long before it removes values by the new time. */
const probationMs = 3_600_000;

type Reading = { readonly wallMs: number; readonly atMs: number };

const offsetOf = ({ wallMs, atMs }: Reading): number => wallMs - atMs;
const agree = (oneMs: number, otherMs: number): boolean => Math.abs(oneMs - otherMs) <= toleranceMs;

export class ClusterTime implements Clock {
  /** Called when `wallMs` returns the cluster's time because the local wall clock disagrees with it. */
  onOverruled: () => void = () => {};
  private readonly readings = new Map<NodeId, Reading>();
  /** The offset of the median from the monotonic clock; undefined until two clocks have agreed. */
  private medianMs: number | undefined;
  private hasPeers = false;
  /**
   * A trusted reading of the local wall clock: the one at the start, and later the last one that had not jumped ahead
   * or had outlasted `probationMs`.
   */
  private steady: Reading;
  /** A lower bound on the current time, taken from the data that the node had at its start. */
  private floorMs = 0;

  constructor(readonly local: Clock) {
    this.steady = { wallMs: local.wallMs(), atMs: local.nowMs() };
  }

  nowMs(): number {
    return this.local.nowMs();
  }

  after(delayMs: number, action: () => void): Timer {
    return this.local.after(delayMs, action);
  }

  defer(action: () => void): void {
    this.local.defer(action);
  }

  /**
   * The time by which this node stamps writes and hides expired values. While the clocks disagree it is the earliest of
   * them.
   */
  wallMs(): number {
    const ownMs = this.local.wallMs();
    if (!this.hasPeers) return ownMs;
    const agreedMs = this.medianMs === undefined ? lowest(this.candidates()) : this.medianMs + this.local.nowMs();
    if (agree(ownMs, agreedMs) || !Number.isFinite(agreedMs)) return ownMs;
    this.onOverruled();
    return Math.round(agreedMs);
  }

  /**
   * The time from which a TTL counts. While the clocks disagree it is the latest of them, so that no value expires
   * early.
   */
  ttlStartMs(): number {
    const wallMs = this.wallMs();
    if (this.isConfirmed) return wallMs;
    const latestMs = highest([wallMs, ...this.candidates()]);
    return agree(wallMs, latestMs) ? wallMs : Math.round(latestMs);
  }

  /**
   * How far `ttlStartMs` is ahead of `wallMs` while the clocks disagree. A leader adds this to a TTL, since its log
   * entries are stamped with `wallMs`.
   */
  get disputedMs(): number {
    if (this.isConfirmed) return 0;
    const [wallMs, startMs] = [this.wallMs(), this.ttlStartMs()];
    return agree(wallMs, startMs) ? 0 : startMs - wallMs;
  }

  /** Whether clocks have agreed on the time, or this node has no peers. */
  get isConfirmed(): boolean {
    return this.medianMs !== undefined || !this.hasPeers;
  }

  /** Whether every known clock is behind the timestamps in this node's data, so that none can be right. */
  get isUnknown(): boolean {
    return !this.isConfirmed && this.candidates().length === 0;
  }

  /** How far the local wall clock is ahead of the cluster time (negative if behind), or 0 if they agree. */
  get errorMs(): number {
    const ownMs = this.local.wallMs();
    const rightMs = this.isUnknown ? this.floorMs : this.wallMs();
    return agree(ownMs, rightMs) ? 0 : ownMs - rightMs;
  }

  /** The times that may be right while there is no median. */
  private candidates(): readonly number[] {
    const nowMs = this.local.nowMs();
    const others = [this.steady, ...this.readings.values()].map((reading) => offsetOf(reading) + nowMs);
    return [this.local.wallMs(), ...others].filter((wallMs) => wallMs >= this.floorMs - toleranceMs);
  }

  /**
   * The time up to which expired values may be removed from a shard with these replicas, or 0 if too few of their
   * clocks were read recently.
   */
  expiredUpToMs(replicas: readonly NodeId[], self: NodeId): number {
    const [nowMs, wallMs] = [this.local.nowMs(), this.wallMs()];
    if (!this.hasPeers) return Math.min(wallMs, Math.round(offsetOf(this.steady) + nowMs) + toleranceMs);
    if (this.medianMs === undefined && this.readings.size === 0) return 0;
    const shownMs = replicas.map((node) => {
      if (node === self) return wallMs;
      const reading = this.readings.get(node);
      return reading !== undefined && nowMs - reading.atMs <= freshMs ? reading.wallMs : 0;
    });
    return Math.min(wallMs, shownMs.sort((one, other) => other - one)[replicas.length >> 1] ?? 0);
  }

  get peersRead(): readonly NodeId[] {
    return [...this.readings.keys()];
  }

  /** Whether a time that the peer has just sent fits the last reading of its clock. */
  isExpected(node: NodeId, wallMs: number): boolean {
    const reading = this.readings.get(node);
    return reading !== undefined && agree(wallMs, offsetOf(reading) + this.local.nowMs());
  }

  notePassed(wallMs: number): void {
    this.floorMs = Math.max(this.floorMs, wallMs);
  }

  /** Records that the peer's wall clock showed `wallMs` at the local monotonic time `atMs`. */
  noteReading(node: NodeId, wallMs: number, atMs: number): void {
    this.readings.set(node, { wallMs, atMs });
    this.hasPeers = true;
    this.vote();
  }

  /**
   * Discards the readings that are off the median, and returns their nodes. Such a clock may have been corrected since,
   * and its old reading must not form a majority with the next wrong clock.
   */
  takeOutliers(): readonly NodeId[] {
    const { medianMs } = this;
    if (medianMs === undefined) return [];
    const outliers = [...this.readings].filter(([, reading]) => !agree(offsetOf(reading), medianMs));
    for (const [node] of outliers) this.readings.delete(node);
    return outliers.map(([node]) => node);
  }

  /** Called regularly, with the other nodes of the cluster. */
  review(peers: readonly NodeId[]): void {
    this.hasPeers = peers.length > 0;
    const members = new Set(peers);
    for (const node of this.peersRead) if (!members.has(node)) this.readings.delete(node);
    this.vote();
    const own = { wallMs: this.local.wallMs(), atMs: this.local.nowMs() };
    const isSteady = offsetOf(own) <= offsetOf(this.steady) + toleranceMs || own.atMs - this.steady.atMs > probationMs;
    if (this.isConfirmed && isSteady) this.steady = own;
  }

  /**
   * Updates the median. With an even number of clocks the previous median breaks the tie, since the clock that jumped
   * is the wrong one.
   */
  private vote(): void {
    if (this.readings.size === 0) return;
    const ownMs = this.local.wallMs() - this.local.nowMs();
    const offsets = [ownMs, ...[...this.readings.values()].map(offsetOf)].sort((one, other) => one - other);
    const lowMs = offsets[(offsets.length - 1) >> 1] as number;
    const highMs = offsets[offsets.length >> 1] as number;
    if (this.medianMs === undefined && !agree(lowMs, highMs)) return;
    this.medianMs = Math.min(highMs, Math.max(lowMs, this.medianMs ?? ownMs));
  }
}
