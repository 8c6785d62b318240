/** The schedule of an open-loop load: operation k is due at start + k / rate, regardless of earlier operations. */
export class Schedule {
  /** The number of operations due before the end. Infinite if the run has no end. */
  readonly operationCount: number;

  constructor(
    private readonly startMs: number,
    endMs: number,
    readonly perSecond: number,
  ) {
    this.operationCount = Number.isFinite(endMs) ? this.countWhile(endMs, (dueMs) => dueMs < endMs) : endMs;
  }

  dueMs(operation: number): number {
    return this.startMs + (operation * 1000) / this.perSecond;
  }

  /** Returns the number of operations due by `nowMs`. Operations are numbered from 0. */
  countDueBy(nowMs: number): number {
    return Math.min(
      this.operationCount,
      this.countWhile(nowMs, (dueMs) => dueMs <= nowMs),
    );
  }

  /**
   * Counts the operations that satisfy `isDue`, starting from an estimate for `approximateMs`. Rounding can make the estimate
   * off by one.
   */
  private countWhile(approximateMs: number, isDue: (dueMs: number) => boolean): number {
    let count = Math.max(0, Math.floor(((approximateMs - this.startMs) * this.perSecond) / 1000));
    while (isDue(this.dueMs(count))) count++;
    while (count > 0 && !isDue(this.dueMs(count - 1))) count--;
    return count;
  }
}
