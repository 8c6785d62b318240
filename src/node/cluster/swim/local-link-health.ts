/**
 * Tracks whether this node's own connection is healthy enough to suspect other nodes.
 *
 * It is not while the bus is disconnected or delivers nothing (the client takes seconds to notice a dead connection),
 * or while this node's timers fire late. After that, it needs a settling period to catch up on what it missed.
 */
export class LocalLinkHealth {
  /** The time of the last incoming message, including the `echo` messages that this node sends to itself. */
  lastReceivedMs = Number.NEGATIVE_INFINITY;
  private downSinceMs: number | undefined;
  private trustedFromMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly settleMs: number) {}

  get isDown(): boolean {
    return this.downSinceMs !== undefined;
  }

  canSuspectOthers(nowMs: number): boolean {
    return this.downSinceMs === undefined && nowMs >= this.trustedFromMs;
  }

  /** Marks the link as lost. Returns false if it already was. */
  markDown(nowMs: number): boolean {
    if (this.downSinceMs !== undefined) return false;
    this.downSinceMs = nowMs;
    return true;
  }

  /** Records an incoming message. Returns how long the link had been lost, or 0. */
  recordMessageReceived(nowMs: number): number {
    this.lastReceivedMs = nowMs;
    if (this.downSinceMs === undefined) return 0;
    const downMs = nowMs - this.downSinceMs;
    this.downSinceMs = undefined;
    this.startSettling(nowMs);
    return downMs;
  }

  startSettling(nowMs: number): void {
    this.trustedFromMs = nowMs + this.settleMs;
  }
}
