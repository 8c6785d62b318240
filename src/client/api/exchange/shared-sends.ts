/**
 * Decides when the calls on single keys leave that wait to share a message. Their results come back from many leaders at
 * different times. If each turn sent what is due, batches would split with every round trip and never merge again. So all
 * buckets of a client follow one `SendPacing`, as the direct client does.
 */
import type { Clock } from '../../../base/index.js';
import { minInFlightToBatch, SendPacing } from '../../../protocol/calls/index.js';

/**
 * With fewer calls in flight, none waits for a later turn. A call in a batch takes as long as the slowest leader does,
 * and small batches save the nodes too little to make up for that.
 */
const minInFlightToWait = 2 * minInFlightToBatch;
/**
 * So many calls of one turn do not wait either, since their batch has not been split. Waiting would merge all calls into
 * one batch, and the client and the nodes would then take turns instead of working at the same time.
 */
const callsOfLargeTurn = 64;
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
  private unpacedSendsLeft = 0;
  private callsOfTurn = 0;

  constructor(
    clock: Clock,
    private readonly inFlight: () => number,
  ) {
    const mayWait = (): boolean => this.unpacedSendsLeft === 0 && inFlight() >= minInFlightToWait;
    const loadAtEndOfTurn = () => {
      const isLargeTurn = this.callsOfTurn >= callsOfLargeTurn;
      this.callsOfTurn = 0;
      return { toSend: this.gatheredCount, inFlight: mayWait() && !isLargeTurn ? inFlight() : 0 };
    };
    const send = (): void => {
      if (this.unpacedSendsLeft > 0) this.unpacedSendsLeft--;
      else if (this.gatheredCount === 1 && mayWait()) this.unpacedSendsLeft = sendsAfterUselessWait;
      this.sendNow();
    };
    this.pacing = new SendPacing(clock, loadAtEndOfTurn, send, undefined, maxBatchDelayMs);
  }

  /** Whether a call should wait for the others of its turn. Otherwise it is sent at once, in a message of its own. */
  get isWorthWaiting(): boolean {
    return this.inFlight() >= minInFlightToBatch;
  }

  get gatheredCount(): number {
    let count = 0;
    for (const batcher of this.batchers) count += batcher.gatheredCount;
    return count;
  }

  /** Called whenever the batcher takes a call. */
  schedule(batcher: GatheringBatcher): void {
    this.batchers.add(batcher);
    this.callsOfTurn++;
    this.pacing.scheduleSend();
  }

  sendNow(): void {
    const { batchers } = this;
    this.batchers = new Set();
    this.pacing.stop();
    for (const batcher of batchers) batcher.sendGathered();
  }
}
