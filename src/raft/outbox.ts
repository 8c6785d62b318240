/** Outgoing messages in creation order, held until the host takes them in a `Ready`. */
import { withItem } from '../base/index.js';
import type { RaftMessage } from './types.js';

const noMessages: readonly RaftMessage[] = [];

export class Outbox {
  /** Messages that may be sent at any time. */
  private immediateMessages: RaftMessage[] = [];
  /** Messages that may be sent only once the state they report is durable. */
  private deferredMessages: RaftMessage[] = [];

  get isEmpty(): boolean {
    return this.immediateMessages.length === 0 && this.deferredMessages.length === 0;
  }

  send(message: RaftMessage): void {
    this.immediateMessages.push(message);
  }

  /** Drops the latest message if it is a heartbeat response, which the next one subsumes. */
  dropHeartbeatResponse(): void {
    if (this.immediateMessages.at(-1)?.type === 'HeartbeatResponse') this.immediateMessages.pop();
  }

  sendAfterPersist(message: RaftMessage): void {
    this.deferredMessages = withItem(this.deferredMessages, message);
  }

  /** The latest message that waits for the disk. */
  get newestAfterPersist(): RaftMessage | undefined {
    return this.deferredMessages[this.deferredMessages.length - 1];
  }

  /** Requires that `message` subsumes the message it replaces. */
  replaceNewestAfterPersist(message: RaftMessage): void {
    this.deferredMessages[this.deferredMessages.length - 1] = message;
  }

  /** The host owns the returned array. The queue is usually empty, and then nothing is allocated. */
  takeMessages(): readonly RaftMessage[] {
    if (this.immediateMessages.length === 0) return noMessages;
    const messages = this.immediateMessages;
    this.immediateMessages = [];
    return messages;
  }

  takeMessagesAfterPersist(): readonly RaftMessage[] {
    if (this.deferredMessages.length === 0) return noMessages;
    const messages = this.deferredMessages;
    this.deferredMessages = [];
    return messages;
  }
}
