/** Tells the nodes that a request has ended, so that they free what it holds. */

import { emptyBytes, isRingraftError, RingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { cancelHeader, cancelIdHeader } from '../../protocol/wire/index.js';
import type { ApiCall, OutgoingMessage } from './exchange/api-call.js';

/** The last token of an inbox is random, so other clients cannot guess it. */
export const cancelIdOf = (inbox: string): string => inbox.slice(inbox.lastIndexOf('.') + 1);

/** The subject that cancels a request to `<prefix>.<operation>.<bucket and keys>`. */
export const cancelSubjectOf = (prefix: string, subject: string): string =>
  `${prefix}.watch-at${subject.slice(subject.indexOf('.', prefix.length + 1))}`;

/** There is no acknowledgement. If the message is lost or denied, the nodes' timeouts apply. */
export function sendCancellation(bus: Bus, subject: string, cancelId: string): void {
  if (!bus.isConnected('client')) return;
  try {
    bus.publish('client', subject, emptyBytes, { headers: { [cancelHeader]: cancelId } });
  } catch (error) {
    // The subject is slightly longer than that of the request, and may exceed the limit.
    if (!isRingraftError(error)) throw error;
  }
}

/** A read for which a node holds something that the client cannot name: the slot of a count, or a new snapshot. */
export class CancellableRead<T> implements ApiCall<T> {
  readonly isWrite = false;
  readonly isRepeatable = true;
  readonly weight: number;
  readonly timeoutFactor: number;
  private readonly cancelId: string;
  private subject = '';
  /** The attempts that were neither answered nor denied. */
  private openAttemptCount = 0;
  private isEnded = false;

  constructor(
    private readonly bus: Bus,
    private readonly prefix: string,
    private readonly call: ApiCall<T>,
  ) {
    this.weight = call.weight ?? 0;
    this.timeoutFactor = call.timeoutFactor;
    this.cancelId = cancelIdOf(bus.newInbox());
  }

  buildMessage(timeoutMs: number): OutgoingMessage {
    if (this.isEnded) throw new RingraftError('CLOSED', 'the call has ended');
    const message = this.call.buildMessage(timeoutMs);
    this.subject = message.subject;
    this.openAttemptCount++;
    return { ...message, headers: { ...message.headers, [cancelIdHeader]: this.cancelId } };
  }

  parseResponse(...response: Parameters<ApiCall<T>['parseResponse']>): T {
    this.openAttemptCount--;
    return this.call.parseResponse(...response);
  }

  tryOtherForm(): boolean {
    this.openAttemptCount--;
    return this.call.tryOtherForm();
  }

  /** Prevents further attempts, and cancels the open ones. Idempotent. */
  readonly end = (): void => {
    if (this.isEnded) return;
    this.isEnded = true;
    if (this.openAttemptCount > 0)
      sendCancellation(this.bus, cancelSubjectOf(this.prefix, this.subject), this.cancelId);
  };
}
