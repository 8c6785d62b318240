/**
 * JSON messages that exceed the NATS server's `max_payload`, such as the map of a large cluster, travel in parts on one
 * subject (docs/internals/protocol.md, "Messages in parts"). Nothing is resent: a lost part counts as a lost message.
 *
 * Invariants:
 * 1. A message that fits is sent as it is.
 * 2. Each part is a JSON object that explains itself to a receiver that knows no parts. For a response, that is TOO_LARGE.
 * 3. A message is identified by a hash of its content. So the parts of different maps never mix, even if several nodes
 *    respond on one subject, and a repeated message fills the gaps of the first.
 */
import { createHash } from 'node:crypto';

/** The maximum size of a message in parts. All parts are sent at once, and the receiver holds them in memory. */
export const maxPartedBytes = 16 * 1024 * 1024;
/** A receiver keeps at most this many incomplete messages, of `maxPartedBytes` in all. */
const maxIncomplete = 16;
/** Far more than the largest message needs at the smallest `max_payload`. */
const maxParts = 4096;

type Part = { readonly id: string; readonly index: number; readonly count: number; readonly data: string };

const partMark = Buffer.from('{"part":{"id":"');

const idOf = (whole: Buffer, partBytes: number): string =>
  `${createHash('sha256').update(whole).digest('hex').slice(0, 16)}-${partBytes}`;

/** A node of release 0.2 refuses a request with this operation, and names it. */
const asRequest = { op: 'a request larger than max_payload' };

/** Returns the messages that carry `whole`. `fields` are added to each part, for a receiver that knows no parts. */
export function inParts(whole: Buffer, maxPayloadBytes: number, fields: object = asRequest): readonly Buffer[] {
  if (whole.length <= maxPayloadBytes) return [whole];
  const encode = (part: Part): Buffer => Buffer.from(JSON.stringify({ part, ...fields }));
  const longest = { id: idOf(Buffer.alloc(0), whole.length), index: whole.length, count: whole.length, data: '' };
  // Base64 makes four characters of three bytes.
  const partBytes = 3 * Math.max(1, Math.floor((maxPayloadBytes - encode(longest).length) / 4));
  const id = idOf(whole, partBytes);
  const count = Math.ceil(whole.length / partBytes);
  return Array.from({ length: count }, (_, index) =>
    encode({ id, index, count, data: whole.toString('base64', index * partBytes, (index + 1) * partBytes) }),
  );
}

export const isPart = (payload: Buffer): boolean =>
  payload.length > partMark.length && partMark.compare(payload, 0, partMark.length) === 0;

function partIn(payload: Buffer): Part | undefined {
  try {
    const { part } = JSON.parse(payload.toString()) as { readonly part: Part };
    const { index, count, data } = part;
    const isNumbered = Number.isInteger(index) && Number.isInteger(count) && index >= 0 && index < count;
    return isNumbered && count <= maxParts && typeof data === 'string' && data.length > 0 ? part : undefined;
  } catch {
    return undefined;
  }
}

type Incomplete = { readonly pieces: Map<number, Buffer>; bytes: number };

export class PartJoiner {
  /** Oldest first. */
  private readonly incomplete = new Map<string, Incomplete>();
  private heldBytes = 0;

  /**
   * Returns the whole message, or undefined while parts are missing. Anything that is not a valid part is returned as it
   * is. Only parts of the same `origin` are joined.
   */
  take(payload: Buffer, origin = ''): Buffer | undefined {
    const part = isPart(payload) ? partIn(payload) : undefined;
    if (part === undefined) return payload;
    const key = `${origin} ${part.id} ${part.count}`;
    const message = this.incomplete.get(key) ?? { pieces: new Map<number, Buffer>(), bytes: 0 };
    if (message.pieces.has(part.index)) return undefined;
    const piece = Buffer.from(part.data, 'base64');
    this.incomplete.set(key, message);
    message.pieces.set(part.index, piece);
    message.bytes += piece.length;
    this.heldBytes += piece.length;
    if (message.pieces.size === part.count) {
      this.forget(key);
      return Buffer.concat(Array.from({ length: part.count }, (_, index) => message.pieces.get(index) as Buffer));
    }
    for (const oldest of this.incomplete.keys()) {
      if (this.incomplete.size <= maxIncomplete && this.heldBytes <= maxPartedBytes) break;
      this.forget(oldest);
    }
    return undefined;
  }

  private forget(key: string): void {
    this.heldBytes -= this.incomplete.get(key)?.bytes ?? 0;
    this.incomplete.delete(key);
  }
}

type Received = { readonly subject: string; readonly replyTo: string | undefined; readonly payload: Buffer };

/** Wraps the handler of a subscription, so that it gets only whole messages. */
export function joiningParts<Message extends Received>(
  handler: (message: Message) => void,
): (message: Message) => void {
  const joiner = new PartJoiner();
  return (message) => {
    const payload = joiner.take(message.payload, `${message.subject} ${message.replyTo}`);
    if (payload !== undefined) handler(payload === message.payload ? message : { ...message, payload });
  };
}
