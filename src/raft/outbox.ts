/** Outgoing messages in creation order, held until the host takes them in a `Ready`. */
import { withItem } from '../base/index.js';
import type { Message } from './types.js';

const noMessages: readonly Message[] = [];

export class Outbox {
  /** Messages that may be sent at any time. */
  private atOnce: Message[] = [];
  /** Messages that may be sent only once the state they report is durable. */
  private afterPersist: Message[] = [];

  get isEmpty(): boolean {
    return this.atOnce.length === 0 && this.afterPersist.length === 0;
  }

  send(message: Message): void {
    this.atOnce.push(message);
  }

  /** Drops the latest message if it is a heartbeat response, which the next one subsumes. */
  dropHeartbeatResponse(): void {
    if (this.atOnce.at(-1)?.type === 'HeartbeatResponse') this.atOnce.pop();
  }

  sendAfterPersist(message: Message): void {
    this.afterPersist = withItem(this.afterPersist, message);
  }

  /** The latest message that waits for the disk. */
  get newestAfterPersist(): Message | undefined {
    return this.afterPersist[this.afterPersist.length - 1];
  }

  /** Requires that `message` subsumes the message it replaces. */
  replaceNewestAfterPersist(message: Message): void {
    this.afterPersist[this.afterPersist.length - 1] = message;
  }

  /** The host owns the returned array. The queue is usually empty, and then nothing is allocated. */
  takeMessages(): readonly Message[] {
    if (this.atOnce.length === 0) return noMessages;
    const messages = this.atOnce;
    this.atOnce = [];
    return messages;
  }

  takeMessagesAfterPersist(): readonly Message[] {
    if (this.afterPersist.length === 0) return noMessages;
    const messages = this.afterPersist;
    this.afterPersist = [];
    return messages;
  }
}
