/**
 * The time of day as the cluster sees it, so that one wrong wall clock harms no data. A peer's clock is kept as an offset from this node's
 * monotonic clock: a jump of the local wall clock then shows at once, also on a node that is cut off. No I/O; `clock-poll.ts` takes the readings.
 *
 * Invariants:
 * 1. A node uses its own wall clock while that is within `toleranceMs` of the median, and the median otherwise.
 * 2. Nodes report their own wall clocks, never the median, so an error does not feed back.
 * 3. A value is removed as expired only at a time that the clocks of a majority of its replicas have just shown.
 */
import { type Clock, highest, lowest, type NodeId, type Timer } from '../../../base/index.js';

/** Clocks that differ by no more than this agree. */
export const toleranceMs = 1000;
/** An older reading does not count towards the removal of a value: that clock may have been corrected since. */
const freshMs = 3000;
/** A node without peers removes values by a clock that jumped ahead only once the jump has lasted this long. */
const probationMs = 3_600_000;

type Reading = { readonly wallMs: number; readonly atMs: number };

const offsetOf = ({ wallMs, atMs }: Reading): number => wallMs - atMs;
const agree = (oneMs: number, otherMs: number): boolean => Math.abs(oneMs - otherMs) <= toleranceMs;

export class ClusterTime implements Clock {
  /** Called when the local wall clock is overruled. */
  onOverruled: () => void = () => {};
  private readonly readings = new Map<NodeId, Reading>();
  /** The offset of the median from the monotonic clock; undefined: no two clocks have agreed since the start. */
  private medianMs: number | undefined;
  private hasPeers = false;
  /** The offset of the wall clock at the start, and later the last one that passed its probation. */
  private steady: Reading;
  /** A time that had passed before this node started, according to its data. */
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

  /** The time by which this node stamps writes and hides expired values. While clocks are in dispute it is the earliest of them. */
  wallMs(): number {
    const ownMs = this.local.wallMs();
    if (!this.hasPeers) return ownMs;
    const agreedMs = this.medianMs === undefined ? lowest(this.candidates()) : this.medianMs + this.local.nowMs();
    if (agree(ownMs, agreedMs) || !Number.isFinite(agreedMs)) return ownMs;
    this.onOverruled();
    return Math.round(agreedMs);
  }

  /** The time from which a TTL counts. While clocks are in dispute it is the latest of them, so that no value ends early. */
  ttlStartMs(): number {
    const wallMs = this.wallMs();
    if (this.isConfirmed) return wallMs;
    const latestMs = highest([wallMs, ...this.candidates()]);
    return agree(wallMs, latestMs) ? wallMs : Math.round(latestMs);
  }

  /** What a leader adds to a TTL, since its log entries are stamped with `wallMs`. See `ttlStartMs`. */
  get disputedMs(): number {
    if (this.isConfirmed) return 0;
    const [wallMs, startMs] = [this.wallMs(), this.ttlStartMs()];
    return agree(wallMs, startMs) ? 0 : startMs - wallMs;
  }

  /** Whether the time rests on clocks that agreed, or there is no other clock. */
  get isConfirmed(): boolean {
    return this.medianMs !== undefined || !this.hasPeers;
  }

  /** Whether every clock that this node knows is behind its own data: it does not know what time it is. */
  get isUnknown(): boolean {
    return !this.isConfirmed && this.candidates().length === 0;
  }

  /** By how much the local wall clock is ahead of the cluster's time, or behind if negative; 0: they agree. */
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

  /** Values that expired by this time may be removed from a shard with these replicas. 0: too few of them were heard. */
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

  /** The peer's wall clock showed `wallMs` at `atMs` of the monotonic clock. */
  noteReading(node: NodeId, wallMs: number, atMs: number): void {
    this.readings.set(node, { wallMs, atMs });
    this.hasPeers = true;
    this.vote();
  }

  /** Forgets the clocks that are off the median and returns their nodes. Each may have been corrected, and must not make a majority with the next wrong one. */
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

  /** Of an even number of clocks the previous median breaks the tie: the clock that jumped is the wrong one. */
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
