/**
 * Estimates the duration of a synced log write: the median of the per-second means, over recent seconds that had
 * writes. Neither one stalled write nor one bad second affects it, however few writes there are.
 */
import type { WalStatistics } from '../../../storage/wal/index.js';

const window = 5;
/** The minimum number of samples for an estimate. */
const minSeconds = 3;

export class WriteTimes {
  private readonly means: number[] = [];
  private writes = 0;
  private spentMs = 0;

  /**
   * Must be called every second. Returns the mean write time since the last call, or undefined if nothing was written.
   */
  note({ syncs, writingMs }: WalStatistics): number | undefined {
    const writes = syncs - this.writes;
    const spentMs = writingMs - this.spentMs;
    this.writes = syncs;
    this.spentMs = writingMs;
    if (writes === 0) return undefined;
    this.means.push(spentMs / writes);
    if (this.means.length > window) this.means.shift();
    return spentMs / writes;
  }

  get usualMs(): number | undefined {
    if (this.means.length < minSeconds) return undefined;
    return [...this.means].sort((a, b) => a - b)[this.means.length >> 1];
  }
}
