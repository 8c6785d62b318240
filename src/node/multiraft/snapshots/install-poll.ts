/**
 * Asks the receiver of a snapshot whether its installation advances. The replica sends no Raft messages until it is done,
 * however long that takes. `snapshot-transfer.ts` describes the messages.
 */
import { type Clock, emptyBytes, type Timer } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { answerOf, stepHeaders } from './snapshot-transfer.js';

const intervalMs = 2000;
/** A node of release 0.3 or older cannot report its work. It counts as advancing for the time that this rate needs. */
const assumedBytesPerMs = 64;

export class InstallPoll {
  private readonly inbox: string;
  private readonly subscription: BusSubscription;
  private timer: Timer;
  private readonly assumedUntilMs: number;
  private work: number | undefined;

  constructor(
    private readonly parts: { readonly bus: Bus; readonly clock: Clock },
    private readonly subject: string,
    snapshotBytes: number,
    private readonly onProgress: () => void,
  ) {
    this.assumedUntilMs = parts.clock.nowMs() + snapshotBytes / assumedBytesPerMs;
    this.inbox = parts.bus.newInbox();
    this.subscription = parts.bus.subscribe('snapshot', this.inbox, (message) => this.receive(message));
    this.timer = parts.clock.after(intervalMs, () => this.poll());
  }

  close(): void {
    this.timer.cancel();
    this.subscription.unsubscribe();
  }

  private poll(): void {
    const headers = stepHeaders({ kind: 'poll', sequence: 0, body: emptyBytes });
    this.parts.bus.publish('snapshot', this.subject, emptyBytes, { replyTo: this.inbox, headers });
    this.timer = this.parts.clock.after(intervalMs, () => this.poll());
  }

  private receive(message: BusMessage): void {
    const answer = answerOf(message);
    if (answer === undefined) return;
    const work = 'error' in answer ? undefined : answer.work;
    if (work === undefined ? this.parts.clock.nowMs() < this.assumedUntilMs : work !== this.work) this.onProgress();
    this.work = work;
  }
}
