/** The TTL that begins when a client sends the grant or a renewal of a lease. */
import type { Clock } from '../../base/index.js';

export class LeaseTerm {
  /** By the monotonic clock. */
  readonly startMs: number;
  readonly endMs: number;
  private readonly endWallMs: number;
  private readonly endUptimeMs: number;

  constructor(
    private readonly clock: Clock,
    ttlMs: number,
  ) {
    this.startMs = clock.nowMs();
    this.endMs = this.startMs + ttlMs;
    this.endWallMs = clock.wallMs() + ttlMs;
    this.endUptimeMs = (clock.uptimeMs?.() ?? Number.POSITIVE_INFINITY) + ttlMs;
  }

  /**
   * The monotonic clock stops while the machine is suspended. The wall clock does not, but it can be set forward. The
   * uptime tells these cases apart, and is read last because that takes a system call.
   */
  get isOver(): boolean {
    if (this.clock.nowMs() >= this.endMs) return true;
    return this.clock.wallMs() >= this.endWallMs && (this.clock.uptimeMs?.() ?? 0) >= this.endUptimeMs;
  }
}
