/** Tells the nodes that a request has ended, so that they free what it holds. */

import { emptyBytes, isRingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { cancelHeader } from '../../protocol/wire/index.js';

/** The last token of an inbox is random, so other clients cannot guess it. */
export const cancelIdOf = (inbox: string): string => inbox.slice(inbox.lastIndexOf('.') + 1);

/** The subject that cancels a request to `<prefix>.<operation>.<bucket and keys>`. */
export const cancelSubjectOf = (prefix: string, subject: string): string =>
  `${prefix}.watch-at${subject.slice(subject.indexOf('.', prefix.length + 1))}`;

/** There is no acknowledgement. If the message is lost or denied, the nodes' timeouts apply. */
export function sendCancellation(bus: Bus, subject: string, id: string): void {
  if (!bus.isConnected('client')) return;
  try {
    bus.publish('client', subject, emptyBytes, { headers: { [cancelHeader]: id } });
  } catch (error) {
    // The subject is slightly longer than that of the request, and may exceed the limit.
    if (!isRingraftError(error)) throw error;
  }
}
