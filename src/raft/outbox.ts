/** Outgoing messages in creation order, held until the host takes them in a `Ready`. */
import { pushOrCreate } from '../base/index.js';
import type { RaftMessage } from './types.js';

const noMessages: readonly RaftMessage[] = [];

export class Outbox {
  /** Messages that may be sent at any time. */
  private immediateMessages: RaftMessage[] = [];
  /** Messages that may be sent only once the state they report is durable. */
  private afterPersistMessages: RaftMessage[] = [];

  get isEmpty(): boolean {
    return this.immediateMessages.length === 0 && this.afterPersistMessages.length === 0;
  }

  send(message: RaftMessage): void {
    this.immediateMessages.push(message);
  }

  /** Drops the latest message if it is a heartbeat response, which the next one subsumes. */
  dropHeartbeatResponse(): void {
    if (this.immediateMessages.at(-1)?.type === 'HeartbeatResponse') this.immediateMessages.pop();
  }

  sendAfterPersist(message: RaftMessage): void {
    this.afterPersistMessages = pushOrCreate(this.afterPersistMessages, message);
  }

  /** The latest message that waits for the disk. */
  get lastMessageAfterPersist(): RaftMessage | undefined {
    return this.afterPersistMessages[this.afterPersistMessages.length - 1];
  }

  /** Requires that `message` subsumes the message it replaces. */
  replaceNewestAfterPersist(message: RaftMessage): void {
    this.afterPersistMessages[this.afterPersistMessages.length - 1] = message;
  }

  /** The host owns the returned array. The queue is usually empty, and then nothing is allocated. */
  takeMessages(): readonly RaftMessage[] {
    if (this.immediateMessages.length === 0) return noMessages;
    const messages = this.immediateMessages;
    this.immediateMessages = [];
    return messages;
  }

  takeMessagesAfterPersist(): readonly RaftMessage[] {
    if (this.afterPersistMessages.length === 0) return noMessages;
    const messages = this.afterPersistMessages;
    this.afterPersistMessages = [];
    return messages;
  }
}
