/**
 * Decides when the calls on single keys leave that wait to share a message. Their results come back from many leaders at
 * different times. If each turn sent what is due, batches would split with every round trip and never merge again. So all
 * buckets of a client follow one `SendPacing`, as the direct client does.
 */
import type { Clock } from '../../../base/index.js';
import { minInFlightToBatch, SendPacing } from '../../core/index.js';

/**
 * With this many calls in flight, those of one turn share a message. It is below the number at which they wait for later
 * turns, because results arrive several at a time, and the first of their successors would otherwise each leave alone.
 */
const minInFlightToShare = minInFlightToBatch / 2;
/** Longer than in the direct client, whose pacing also delays the steps of transactions while they hold locks. */
const maxBatchDelayMs = 30;
/** A call with less time left does not wait for later turns. */
export const minRemainingMsToWait = 200;
/** If a call has waited and no other has joined it, those in flight are slow ones. Then this many sends do not wait. */
const sendsAfterUselessWait = 15;

export type GatheringBatcher = {
  /** The number of calls that it holds. */
  readonly gatheredCount: number;
  sendGathered(): void;
};

export class SharedSends {
  /** The owner records response times here. */
  readonly pacing: SendPacing;
  private batchers = new Set<GatheringBatcher>();
  private hasBatchReturned = false;
  private unpacedSendsLeft = 0;

  constructor(
    private readonly clock: Clock,
    private readonly inFlight: () => number,
  ) {
    const load = () => ({ toSend: this.gatheredCount, inFlight: this.unpacedSendsLeft > 0 ? 0 : inFlight() });
    const send = (): void => {
      if (this.unpacedSendsLeft > 0) this.unpacedSendsLeft--;
      else if (this.gatheredCount === 1 && inFlight() >= minInFlightToBatch)
        this.unpacedSendsLeft = sendsAfterUselessWait;
      this.sendNow();
    };
    this.pacing = new SendPacing(clock, load, send, undefined, maxBatchDelayMs);
  }

  /**
   * Whether a call should wait for others. Otherwise it is sent at once, in a message of its own. In the turn in which a
   * batch returns, few calls are in flight only because their successors have not been made yet.
   */
  get isWorthWaiting(): boolean {
    return this.hasBatchReturned || this.inFlight() >= minInFlightToShare;
  }

  get gatheredCount(): number {
    let count = 0;
    for (const batcher of this.batchers) count += batcher.gatheredCount;
    return count;
  }

  /** Called whenever the batcher takes a call. */
  schedule(batcher: GatheringBatcher): void {
    this.batchers.add(batcher);
    this.pacing.scheduleSend();
  }

  /** Called for a response with several results, before they are delivered. */
  onBatchReturned(): void {
    if (this.hasBatchReturned) return;
    this.hasBatchReturned = true;
    this.clock.defer(() => {
      this.hasBatchReturned = false;
    });
  }

  sendNow(): void {
    const { batchers } = this;
    this.batchers = new Set();
    this.pacing.stop();
    for (const batcher of batchers) batcher.sendGathered();
  }
}
