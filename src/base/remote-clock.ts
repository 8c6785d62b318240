/**
 * A clock whose wall time is that of another machine, for comparisons with timestamps that the other machine has set.
 *
 * A reading of the remote clock was taken between its request and its response, so it bounds the remote time from both
 * sides. The local wall clock is used as long as it lies within these bounds, and also until there is a reading.
 */
import type { Clock, Timer } from './clock.js';

/** A reading is renewed after this time, because clocks drift. */
const maxReadingAgeMs = 60_000;
const retryDelayMs = 5000;
/** A greater change between the local clocks means that the wall clock was set, or that the machine was suspended. */
const maxLocalShiftMs = 1000;

/** Each offset is that of a wall clock from the local monotonic clock. */
type Reading = { readonly minOffsetMs: number; readonly maxOffsetMs: number; readonly localOffsetMs: number };

export class RemoteClock implements Clock {
  private reading: Reading | undefined;
  private pendingReading: Promise<void> | undefined;
  private hasFailed = false;
  private nextReadingMs = Number.NEGATIVE_INFINITY;

  /** `fetchWallMs` resolves with undefined if the other machine does not tell its time. */
  constructor(
    private readonly local: Clock,
    private readonly fetchWallMs: () => Promise<number | undefined>,
  ) {}

  /** False as long as `wallMs` is only the local time. */
  get hasReading(): boolean {
    return this.reading !== undefined;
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

  wallMs(): number {
    const nowMs = this.local.nowMs();
    const wallMs = this.local.wallMs();
    void this.synchronizeAt(nowMs, wallMs);
    if (this.reading === undefined) return wallMs;
    const { minOffsetMs, maxOffsetMs } = this.reading;
    return Math.min(Math.max(wallMs, Math.floor(nowMs + minOffsetMs)), Math.ceil(nowMs + maxOffsetMs));
  }

  /**
   * Starts a reading if one is due. Returns a promise, which never rejects, only if `wallMs` may be far off until then.
   * After a failure it returns none, because the next reading is likely to time out too.
   */
  synchronize(): Promise<void> | undefined {
    return this.synchronizeAt(this.local.nowMs(), this.local.wallMs());
  }

  private synchronizeAt(nowMs: number, wallMs: number): Promise<void> | undefined {
    const { reading } = this;
    const isReliable = reading !== undefined && Math.abs(wallMs - nowMs - reading.localOffsetMs) <= maxLocalShiftMs;
    const isUrgent = !isReliable && !this.hasFailed;
    if (isUrgent || nowMs >= this.nextReadingMs) this.pendingReading ??= this.read();
    return isUrgent ? this.pendingReading : undefined;
  }

  private async read(): Promise<void> {
    const { local } = this;
    const sentMs = local.nowMs();
    const localOffsetMs = local.wallMs() - sentMs;
    const wallMs = await this.fetchWallMs().catch(() => undefined);
    const receivedMs = local.nowMs();
    this.pendingReading = undefined;
    this.hasFailed = wallMs === undefined;
    this.nextReadingMs = receivedMs + (this.hasFailed ? retryDelayMs : maxReadingAgeMs);
    if (wallMs === undefined) return;
    this.reading = { minOffsetMs: wallMs - receivedMs, maxOffsetMs: wallMs - sentMs, localOffsetMs };
  }
}
