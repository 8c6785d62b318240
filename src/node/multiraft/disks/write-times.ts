/**
 * Estimates the duration of a synced log write: the median of the per-second means, over recent seconds that had
 * writes. Neither one stalled write nor one bad second affects it, however few writes there are.
 */
import type { WalStatistics } from '../../../storage/wal/index.js';

const windowSeconds = 5;
/** The minimum number of samples for an estimate. */
const minSamples = 3;

export class WriteTimes {
  private readonly meanWriteMs: number[] = [];
  private writes = 0;
  private spentMs = 0;

  /**
   * Must be called every second. Returns the mean write time since the last call, or undefined if nothing was written.
   */
  sample({ syncs, writingMs }: WalStatistics): number | undefined {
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
