/**
 * Decides when the calls on single keys leave that wait to share a message. Their results come back from many leaders at different times.
 * If each turn sent what is due, batches would split with every round trip and never merge again. So all buckets
 * of a client follow one `SendPacing`, as the direct client does.
 */
import type { Clock } from '../../../base/index.js';
import { minInFlightToBatch, SendPacing } from '../../core/index.js';

export type GatheringBatcher = {
  /** The number of calls that it holds. */
  readonly gatheredCount: number;
  sendGathered(): void;
};

export class SharedSends {
  private readonly pacing: SendPacing;
  private batchers = new Set<GatheringBatcher>();
  private hasBatchReturned = false;
  private readonly sentListeners: (() => void)[] = [];

  constructor(
    private readonly clock: Clock,
    private readonly inFlight: () => number,
  ) {
    const load = () => ({ toSend: this.gatheredCount, inFlight: inFlight() });
    this.pacing = new SendPacing(clock, load, () => this.send());
  }

  /**
   * Whether a call should wait for others. Otherwise it is sent at once, in a message of its own. In the turn in which a
   * batch returns, few calls are in flight only because their successors have not been made yet.
   */
  get isWorthWaiting(): boolean {
    return this.hasBatchReturned || this.inFlight() >= minInFlightToBatch;
  }

  get isDelaying(): boolean {
    return this.pacing.isDelaying;
  }

  private get gatheredCount(): number {
    let count = 0;
    for (const batcher of this.batchers) count += batcher.gatheredCount;
    return count;
  }

  /** Called whenever the batcher has taken a call. */
  schedule(batcher: GatheringBatcher): void {
    this.batchers.add(batcher);
    this.pacing.scheduleSend();
  }

  /** Called for each response to a shared message, before its results are delivered. */
  onResponse(sentMs: number, resultCount: number): void {
    this.pacing.recordResponseTime(this.clock.nowMs() - sentMs, resultCount);
    if (this.hasBatchReturned || resultCount < 2) return;
    this.hasBatchReturned = true;
    this.clock.defer(() => {
      this.hasBatchReturned = false;
    });
  }

  /** Resolves when the calls that wait now have left. */
  waitUntilSent(): Promise<void> {
    return this.gatheredCount > 0 ? new Promise((resolve) => this.sentListeners.push(resolve)) : Promise.resolve();
  }

  private send(): void {
    const { batchers } = this;
    this.batchers = new Set();
    for (const batcher of batchers) batcher.sendGathered();
    for (const resolve of this.sentListeners.splice(0)) resolve();
  }

  /** The gathered calls must have ended. */
  close(): void {
    this.pacing.stop();
    this.send();
  }
}
