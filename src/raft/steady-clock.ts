/**
 * A monotonic view of the host's clock. If the host's clock jumps backwards, this one continues from its last value, so
 * timers still expire.
 */
export class SteadyClock {
  /** The time of the latest input. */
  nowMs: number;
  private hostNowMs: number;
  /** The sum of all backward jumps of the host's clock. */
  private offsetMs = 0;

  constructor(hostNowMs: number) {
    this.nowMs = hostNowMs;
    this.hostNowMs = hostNowMs;
  }

  /**
   * Advances to the host's time. Returns whether that clock jumped backwards, in which case the real elapsed time is
   * unknown.
   */
  advance(hostNowMs: number): boolean {
    const hasJumpedBack = hostNowMs < this.hostNowMs;
    if (hasJumpedBack) this.offsetMs += this.hostNowMs - hostNowMs;
    this.hostNowMs = hostNowMs;
    this.nowMs = hostNowMs + this.offsetMs;
    return hasJumpedBack;
  }

  /** Whether the host's clock has gone backwards since the latest input. */
  hasGoneBack(hostNowMs: number): boolean {
    return hostNowMs < this.hostNowMs;
  }

  /** Converts host time to this clock's time. */
  fromHostTime(hostMs: number): number {
    return hostMs + this.offsetMs;
  }

  /** Converts this clock's time to host time. */
  toHostTime(ms: number): number {
    return ms - this.offsetMs;
  }
}
