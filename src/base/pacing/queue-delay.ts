/**
 * Tells a request that is queued at a node from a lost one. A node starts a client's requests in order. So while
 * responses arrive that took long, a request of the same age is probably still queued, and a copy would be queued too.
 */

/** A response counts for between one and two of these intervals, and the latest one also for as long as it took. */
const sampleWindowMs = 400;
/** A faster response has not waited in a queue. */
const minQueuedResponseMs = 100;

type DelayMaxima = { readonly windowNumber: number; currentMs: number; readonly previousMs: number };

/** `kind` separates requests of different cost, so that a slow scan does not delay the resending of a get. */
export class QueueDelayEstimator {
  private readonly maximaByKind = new Map<number, DelayMaxima>();
  /** A client whose requests stand together in a queue hears nothing until the next ones have passed it. */
  private readonly latestResponse = { kind: 0, elapsedMs: 0 };
  private lastSlowResponseMs = Number.NEGATIVE_INFINITY;

  /** `elapsedMs` must not include the wait for a copy that was lost. */
  recordResponse(kind: number, elapsedMs: number, nowMs: number): void {
    if (elapsedMs < minQueuedResponseMs) {
      // A queue yields slow responses steadily, whereas those that have waited for an election come at once.
      if (nowMs - this.lastSlowResponseMs >= minQueuedResponseMs) this.maximaByKind.delete(kind);
      return;
    }
    this.lastSlowResponseMs = nowMs;
    this.latestResponse.kind = kind;
    this.latestResponse.elapsedMs = elapsedMs;
    const maxima = this.maximaAt(kind, nowMs);
    maxima.currentMs = Math.max(maxima.currentMs, elapsedMs);
  }

  /** Whether a copy that was due at `dueMs` should wait. It does for as long as the slowest recent response took. */
  shouldPostponeResend(kind: number, dueMs: number, nowMs: number): boolean {
    return Math.max(0, nowMs - dueMs) < this.delayMs(kind, nowMs);
  }

  /** How long the slowest recent response took, or 0 if none has waited in a queue. */
  delayMs(kind: number, nowMs: number): number {
    if (!this.maximaByKind.has(kind)) return 0;
    const { currentMs, previousMs } = this.maximaAt(kind, nowMs);
    const { kind: latestKind, elapsedMs } = this.latestResponse;
    const isLatestValid = latestKind === kind && nowMs - this.lastSlowResponseMs < sampleWindowMs + elapsedMs;
    return Math.max(currentMs, previousMs, isLatestValid ? elapsedMs : 0);
  }

  private maximaAt(kind: number, nowMs: number): DelayMaxima {
    const windowNumber = Math.floor(nowMs / sampleWindowMs);
    const existingMaxima = this.maximaByKind.get(kind);
    if (existingMaxima?.windowNumber === windowNumber) return existingMaxima;
    const maxima = {
      windowNumber,
      currentMs: 0,
      previousMs: existingMaxima?.windowNumber === windowNumber - 1 ? existingMaxima.currentMs : 0,
    };
    this.maximaByKind.set(kind, maxima);
    return maxima;
  }
}
