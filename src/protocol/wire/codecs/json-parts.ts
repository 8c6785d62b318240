/**
 * JSON messages that exceed the NATS server's `max_payload`, such as the map of a large cluster, travel in parts on one
 * subject (docs/internals/protocol.md, "Messages in parts"). Nothing is resent: a lost part counts as a lost message.
 *
 * Invariants:
 * 1. A message that fits is sent as it is.
 * 2. Each part is a JSON object. To a receiver that joins no parts, such as `nats request`, that of a response reads as TOO_LARGE.
 * 3. A message is identified by a hash of its content. So the parts of different maps never mix, even if several nodes
 *    respond on one subject, and a repeated message fills the gaps of the first.
 */
import { createHash } from 'node:crypto';

/** The maximum size of a message in parts. All parts are sent at once, and the receiver holds them in memory. */
export const maxMultipartBytes = 16 * 1024 * 1024;
/** A receiver keeps at most this many incomplete messages, of `maxMultipartBytes` in all. */
const maxIncompleteMessages = 16;
/** Far more than the largest message needs at the smallest `max_payload`. */
const maxParts = 4096;

type JsonPart = { readonly id: string; readonly index: number; readonly count: number; readonly data: string };

const partPrefix = Buffer.from('{"part":{"id":"');

const messageIdOf = (message: Buffer, partBytes: number): string =>
  `${createHash('sha256').update(message).digest('hex').slice(0, 16)}-${partBytes}`;

/** Returns the messages that carry `message`. `fields` are added to each part, for a receiver that knows no parts. */
export function splitIntoParts(message: Buffer, maxPayloadBytes: number, fields: object = {}): readonly Buffer[] {
  if (message.length <= maxPayloadBytes) return [message];
  const encode = (part: JsonPart): Buffer => Buffer.from(JSON.stringify({ part, ...fields }));
  const largestHeader = {
    id: messageIdOf(Buffer.alloc(0), message.length),
    index: message.length,
    count: message.length,
    data: '',
  };
  // Base64 makes four characters of three bytes.
  const partBytes = 3 * Math.max(1, Math.floor((maxPayloadBytes - encode(largestHeader).length) / 4));
  const id = messageIdOf(message, partBytes);
  const count = Math.ceil(message.length / partBytes);
  return Array.from({ length: count }, (_, index) =>
    encode({ id, index, count, data: message.toString('base64', index * partBytes, (index + 1) * partBytes) }),
  );
}

export const isPart = (payload: Buffer): boolean =>
  payload.length > partPrefix.length && partPrefix.compare(payload, 0, partPrefix.length) === 0;

function parsePart(payload: Buffer): JsonPart | undefined {
  try {
    const { part } = JSON.parse(payload.toString()) as { readonly part: JsonPart };
    const { index, count, data } = part;
    const hasValidIndex = Number.isInteger(index) && Number.isInteger(count) && index >= 0 && index < count;
    return hasValidIndex && count <= maxParts && typeof data === 'string' && data.length > 0 ? part : undefined;
  } catch {
    return undefined;
  }
}

type IncompleteMessage = { readonly pieces: Map<number, Buffer>; bytes: number };

export class PartJoiner {
  /** Oldest first. */
  private readonly incompleteMessages = new Map<string, IncompleteMessage>();
  private bufferedBytes = 0;

  /**
   * Returns the whole message, or undefined while parts are missing. Anything that is not a valid part is returned as it
   * is. Only parts of the same `origin` are joined.
   */
  accept(payload: Buffer, origin = ''): Buffer | undefined {
    const part = isPart(payload) ? parsePart(payload) : undefined;
    if (part === undefined) return payload;
    const key = `${origin} ${part.id} ${part.count}`;
    const message = this.incompleteMessages.get(key) ?? { pieces: new Map<number, Buffer>(), bytes: 0 };
    if (message.pieces.has(part.index)) return undefined;
    const chunk = Buffer.from(part.data, 'base64');
    this.incompleteMessages.set(key, message);
    message.pieces.set(part.index, chunk);
    message.bytes += chunk.length;
    this.bufferedBytes += chunk.length;
    if (message.pieces.size === part.count) {
      this.discard(key);
      return Buffer.concat(Array.from({ length: part.count }, (_, index) => message.pieces.get(index) as Buffer));
    }
    for (const oldestKey of this.incompleteMessages.keys()) {
      if (this.incompleteMessages.size <= maxIncompleteMessages && this.bufferedBytes <= maxMultipartBytes) break;
      this.discard(oldestKey);
    }
    return undefined;
  }

  private discard(key: string): void {
    this.bufferedBytes -= this.incompleteMessages.get(key)?.bytes ?? 0;
    this.incompleteMessages.delete(key);
  }
}

type ReceivedMessage = { readonly subject: string; readonly replyTo: string | undefined; readonly payload: Buffer };

/** Wraps the handler of a subscription, so that it gets only whole messages. */
export function withPartJoining<Message extends ReceivedMessage>(
  handler: (message: Message) => void,
): (message: Message) => void {
  const joiner = new PartJoiner();
  return (message) => {
    const payload = joiner.accept(message.payload, `${message.subject} ${message.replyTo}`);
    if (payload !== undefined) handler(payload === message.payload ? message : { ...message, payload });
  };
}
