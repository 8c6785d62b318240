/**
 * Limits the bytes that are on their way to the NATS server to what the link carries in a fraction of a second. Bytes in
 * a socket cannot be withdrawn or overtaken, so a longer backlog would delay lease renewals and outlive aborts.
 */
import type { Clock } from '../../../base/index.js';
import { LinkWindowEstimator, minWindowBytes } from './link-estimate.js';

/** A server that has confirmed nothing for this long, while calls failed, is frozen and not just behind a slow link. */
const frozenAfterMs = 4000;

export class LinkWindow {
  private windowBytes = minWindowBytes;
  private unconfirmedBytes = 0;
  /** When the link began to carry the unconfirmed bytes. */
  private sendStartedMs = 0;
  /** A confirmation also waits for bytes that are added later in its turn, so the next one alone would show too high a rate. */
  private previousSample = { bytes: 0, elapsedMs: 0 };
  readonly estimate = new LinkWindowEstimator(2);
  /** Identifies the confirmation that is awaited, if any. */
  private pendingFlush: Promise<void> | undefined;
  /** The last calls ended without a connection. Until it returns, a limit would only make a bulk call fail slowly. */
  private isDown = false;
  /** Likewise, until the server confirms anything. */
  private isServerFrozen = false;
  /** When the oldest unanswered confirmation was requested. */
  private silentSinceMs: number | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly flush: () => Promise<void>,
    private readonly isConnected: () => boolean,
    private readonly onConfirmed: () => void,
  ) {}

  get hasCapacity(): boolean {
    return this.unconfirmedBytes < this.windowBytes || this.isServerFrozen || (this.isDown && !this.isConnected());
  }

  add(bytes: number, nowMs: number): void {
    if (this.unconfirmedBytes === 0) this.sendStartedMs = nowMs;
    this.unconfirmedBytes += bytes;
    if (this.pendingFlush === undefined && 2 * this.unconfirmedBytes >= this.windowBytes)
      this.requestConfirmation(nowMs);
  }

  /** Called when no call is in flight. A server that confirms nothing must not keep calls from starting and failing. */
  reset(hasFailed: boolean): void {
    if (this.pendingFlush !== undefined && this.unconfirmedBytes < this.windowBytes) return;
    this.isDown = this.pendingFlush !== undefined && !this.isConnected();
    if (hasFailed && this.silentSinceMs !== undefined)
      this.isServerFrozen = this.clock.nowMs() - this.silentSinceMs >= frozenAfterMs;
    this.unconfirmedBytes = 0;
    this.pendingFlush = undefined;
  }

  private requestConfirmation(startMs: number): void {
    const bytes = this.unconfirmedBytes;
    const pendingFlush = this.flush();
    this.pendingFlush = pendingFlush;
    this.silentSinceMs ??= startMs;
    const onFlushed = (isMeasured: boolean): void => {
      this.silentSinceMs = undefined;
      this.isServerFrozen = false;
      if (this.pendingFlush !== pendingFlush) return;
      const nowMs = this.clock.nowMs();
      const elapsedMs = nowMs - this.sendStartedMs;
      const bytesPerMs = (this.previousSample.bytes + bytes) / Math.max(1, this.previousSample.elapsedMs + elapsedMs);
      if (isMeasured) this.resize(bytesPerMs, nowMs - startMs, bytes);
      this.previousSample = { bytes, elapsedMs };
      this.pendingFlush = undefined;
      this.unconfirmedBytes -= bytes;
      this.sendStartedMs = nowMs;
      this.add(0, nowMs);
      this.onConfirmed();
    };
    pendingFlush.then(
      () => onFlushed(true),
      () => onFlushed(false),
    );
  }

  private resize(bytesPerMs: number, roundTripMs: number, bytes: number): void {
    const estimatedBytes = this.estimate.windowFor(bytesPerMs, roundTripMs, Math.max(bytes, this.windowBytes));
    this.windowBytes = Math.max(minWindowBytes, estimatedBytes);
  }
}
