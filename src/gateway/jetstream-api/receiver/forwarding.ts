/**
 * Passes writes from a receiver to its successor during a hand-over. Each takes two messages, because neither its subject
 * nor its payload need leave room for anything else.
 */
import type { NodeId } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { forwardedWriteSubject } from '../../../protocol/wire/index.js';

type ForwardedWriteHead = Pick<BusMessage, 'subject' | 'replyTo' | 'headers' | 'hasBadHeaders'>;

const sequencesPerEpoch = 2 ** 32;
/** Each epoch numbers its messages in a range of its own. */
const rangeOf = (epoch: number): number => 1 + (epoch % 2 ** 20);

/** The returned function forwards one write, or returns false if a part of it exceeds the server's limit. */
export function forwarderTo(
  bus: Bus,
  cluster: string,
  successor: NodeId,
  epoch: number,
): (write: BusMessage) => boolean {
  let nextSequence = rangeOf(epoch) * sequencesPerEpoch;
  return ({ subject, replyTo, headers, hasBadHeaders, payload }) => {
    const frames = [Buffer.from(JSON.stringify({ subject, replyTo, headers, hasBadHeaders })), payload];
    if (frames.some(({ length }) => length > bus.maxPayloadBytes)) return false;
    for (const frame of frames)
      bus.publish('client', forwardedWriteSubject(cluster, successor, String(nextSequence++)), frame);
    return true;
  };
}

function decodeHead(payload: Buffer): ForwardedWriteHead | undefined {
  try {
    const head = JSON.parse(payload.toString()) as ForwardedWriteHead;
    return typeof head.subject === 'string' ? head : undefined;
  } catch {
    return undefined;
  }
}

/**
 * The messages are numbered, so that a key is never paired with another write's value: a message may be lost or repeated,
 * and a route that recovers may deliver those of an earlier hand-over.
 */
export function receiveForwarded(
  bus: Bus,
  cluster: string,
  nodeId: NodeId,
  epoch: number,
  handle: (write: BusMessage) => void,
): BusSubscription {
  let lastSequence = -1;
  let head: ForwardedWriteHead | undefined;
  return bus.subscribe('client', forwardedWriteSubject(cluster, nodeId, '*'), ({ subject, payload }) => {
    const sequence = Number(subject.slice(subject.lastIndexOf('.') + 1));
    const range = Math.floor(sequence / sequencesPerEpoch);
    if (range !== rangeOf(epoch) || sequence <= lastSequence) return;
    if (sequence % 2 === 0) head = decodeHead(payload);
    else if (sequence === lastSequence + 1 && head !== undefined) handle({ ...head, payload, noResponders: false });
    lastSequence = sequence;
  });
}
