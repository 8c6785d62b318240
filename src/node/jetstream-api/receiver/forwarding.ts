/**
 * Passes writes from a receiver to its successor during a hand-over. Each takes two messages, because neither its subject
 * nor its payload need leave room for anything else.
 */
import type { NodeId } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { forwardedWriteSubject } from '../../../protocol/wire/index.js';

type Envelope = Pick<BusMessage, 'subject' | 'replyTo' | 'headers' | 'hasBadHeaders'>;

/** The returned function forwards one write, or returns false if a part of it exceeds the server's limit. */
export function forwarderTo(bus: Bus, cluster: string, successor: NodeId): (write: BusMessage) => boolean {
  let count = 0;
  return ({ subject, replyTo, headers, hasBadHeaders, payload }) => {
    const parts = [Buffer.from(JSON.stringify({ subject, replyTo, headers, hasBadHeaders })), payload];
    if (parts.some(({ length }) => length > bus.maxPayloadBytes)) return false;
    for (const part of parts) bus.publish('client', forwardedWriteSubject(cluster, successor, String(count++)), part);
    return true;
  };
}

function decodeEnvelope(payload: Buffer): Envelope | undefined {
  try {
    const envelope = JSON.parse(payload.toString()) as Envelope;
    return typeof envelope.subject === 'string' ? envelope : undefined;
  } catch {
    return undefined;
  }
}

/** The messages are numbered, so that a lost or repeated one never pairs a key with another write's value. */
export function receiveForwarded(
  bus: Bus,
  cluster: string,
  nodeId: NodeId,
  handle: (write: BusMessage) => void,
): BusSubscription {
  let last = -1;
  let envelope: Envelope | undefined;
  return bus.subscribe('client', forwardedWriteSubject(cluster, nodeId, '*'), ({ subject, payload }) => {
    const number = Number(subject.slice(subject.lastIndexOf('.') + 1));
    if (!(number > last)) return;
    if (number % 2 === 0) envelope = decodeEnvelope(payload);
    else if (number === last + 1 && envelope !== undefined) handle({ ...envelope, payload, noResponders: false });
    last = number;
  });
}
