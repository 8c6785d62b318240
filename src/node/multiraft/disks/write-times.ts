/**
 * What the disk takes for a synced write of the log: the median of the seconds in which there were any, each with its mean. So
 * one write that hung says nothing, however few there are, and neither does one bad second.
 */
import type { WalStatistics } from '../../../storage/wal/index.js';

const window = 5;
/** From fewer nobody should conclude anything. */
const minSeconds = 3;

export class WriteTimes {
  private readonly means: number[] = [];
  private writes = 0;
  private spentMs = 0;

  /** To be called every second. The mean since the last call; undefined: nothing was written. */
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
