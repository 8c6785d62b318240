/**
 * Throttles long background work. The work runs in short slices with pauses between them, so a user operation waits for
 * one slice at most and the processor stays available.
 */
import { type Clock, pause } from '../clock.js';

/** There is no pause until the work has run for this long. */
const minSliceMs = 1;
/** The pause as a multiple of the time worked, which gives the work a quarter of the time. */
const pauseFactor = 3;
/** The multiple that applies while there is foreground demand. */
const yieldingPauseFactor = 9;
/** Caps the normal pause, since a long slice has probably waited for the disk rather than used the processor. */
const maxPauseMs = 20;
/**
 * The cap while there is foreground demand. On an overloaded node every slice is long, because it queues with the
 * foreground's reads. With short pauses the work would then take as large a share as a busy client.
 */
const maxYieldingPauseMs = 500;

/** Paces one background job, which starts at construction. Call `pace` after each slice of work. */
export class BackgroundPacer {
  private resumedAtMs: number;
  private lastForegroundCount: number;

  /** `foregroundCount` returns a counter of foreground operations. The pauses are longer while it rises. */
  constructor(
    private readonly clock: Clock,
    private readonly foregroundCount: () => number = () => 0,
  ) {
    this.lastForegroundCount = foregroundCount();
    this.resumedAtMs = clock.nowMs();
  }

  async pace(): Promise<void> {
    const workedMs = this.clock.nowMs() - this.resumedAtMs;
    if (workedMs < minSliceMs) return;
    const foregroundCount = this.foregroundCount();
    const pauseMs =
      foregroundCount === this.lastForegroundCount
        ? Math.min(pauseFactor * workedMs, maxPauseMs)
        : Math.min(yieldingPauseFactor * workedMs, maxYieldingPauseMs);
    this.lastForegroundCount = foregroundCount;
    await pause(this.clock, pauseMs);
    this.resumedAtMs = this.clock.nowMs();
  }
}
