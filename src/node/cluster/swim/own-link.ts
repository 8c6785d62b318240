/**
 * Tracks whether this node's own connection is healthy enough to suspect other nodes.
 *
 * It is not while the bus is disconnected or delivers nothing (the client takes seconds to notice a dead connection),
 * or while this node's timers fire late. After that, it needs a settling period to catch up on what it missed.
 */
export class OwnLink {
  /** The time of the last incoming message, including the `echo` messages that this node sends to itself. */
  lastInputMs = Number.NEGATIVE_INFINITY;
  private awaySinceMs: number | undefined;
  private trustedFromMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly settleMs: number) {}

  get isAway(): boolean {
    return this.awaySinceMs !== undefined;
  }

  mayJudge(nowMs: number): boolean {
    return this.awaySinceMs === undefined && nowMs >= this.trustedFromMs;
  }

  /** Marks the link as lost. Returns false if it already was. */
  lost(nowMs: number): boolean {
    if (this.awaySinceMs !== undefined) return false;
    this.awaySinceMs = nowMs;
    return true;
  }

  /** Records an incoming message. Returns how long the link had been lost, or 0. */
  heard(nowMs: number): number {
    this.lastInputMs = nowMs;
    if (this.awaySinceMs === undefined) return 0;
    const awayMs = nowMs - this.awaySinceMs;
    this.awaySinceMs = undefined;
    this.settle(nowMs);
    return awayMs;
  }

  settle(nowMs: number): void {
    this.trustedFromMs = nowMs + this.settleMs;
  }
}
