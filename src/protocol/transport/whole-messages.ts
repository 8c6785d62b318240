/**
 * Frames the stream from a NATS server so that a large message arrives in one piece. The client library (2.29) would
 * allocate a buffer for each read and gather them in another that doubles. Here a large message gets one buffer of its
 * exact size, and the socket reads the rest directly into it.
 *
 * Invariant: every byte is passed on once and in order, whatever the content. Parsing the protocol affects only the
 * chunk boundaries.
 */

/** The library gathers smaller messages at little cost. */
const minWholeBytes = 8 * 1024;
/** No server accepts more, so a larger declared length does not justify an allocation. */
const maxWholeBytes = 128 * 1024 * 1024;
/** How much of the end of a control line is kept: enough for its last number. */
const lineEndBytes = 16;

const [carriageReturn, lineFeed, zero, nine] = Buffer.from('\r\n09') as unknown as [number, number, number, number];
/** The first letters of MSG and HMSG. No other server operation begins with them. */
const firstBytesOfMessages = Buffer.from('MmHh');

/** The read buffer of all sockets. Its contents are copied before the next read. */
const shared = Buffer.allocUnsafeSlow(64 * 1024);

/** Parses the number that precedes the line feed at `end` and its carriage return. */
function numberBefore(bytes: Buffer, end: number): number {
  let number = 0;
  let at = bytes[end - 1] === carriageReturn ? end - 2 : end - 1;
  for (let unit = 1; at >= 0; at--, unit *= 10) {
    const byte = bytes[at] as number;
    if (byte < zero || byte > nine) break;
    number += (byte - zero) * unit;
  }
  return number;
}

export class WholeMessages {
  private whole: { readonly memory: Buffer; filledBytes: number } | undefined;
  /** The remaining bytes of a small message in which an earlier read ended. */
  private leftBytes = 0;
  /** The control line that an earlier read ended in. */
  private line: { readonly isOfMessage: boolean; readonly end: Buffer } | undefined;

  constructor(private readonly pass: (bytes: Buffer) => void) {}

  /** The buffer for the next read. */
  get memory(): Buffer {
    return this.whole?.memory.subarray(this.whole.filledBytes) ?? shared;
  }

  /** Processes `count` bytes that were read into `memory`. Returns true if the next read goes to a different buffer. */
  take(count: number): boolean {
    const { whole } = this;
    if (whole === undefined) {
      const bytes = shared.subarray(0, count);
      const end = this.walk(bytes);
      if (end > 0) this.pass(ownCopy(bytes, end));
      return this.whole !== undefined;
    }
    whole.filledBytes += count;
    if (whole.filledBytes === whole.memory.length) {
      this.whole = undefined;
      this.pass(whole.memory);
    }
    return true;
  }

  /** Returns the start of a large message that is incomplete at the end of `bytes`, or else the length of `bytes`. */
  private walk(bytes: Buffer): number {
    let at = this.leftBytes;
    while (at < bytes.length) {
      const line = this.line;
      const isOfMessage = line?.isOfMessage ?? firstBytesOfMessages.includes(bytes[at] as number);
      const feedAt = bytes.indexOf(lineFeed, at);
      if (feedAt < 0) {
        const soFar = Buffer.concat([line?.end ?? bytes.subarray(0, 0), bytes.subarray(at).subarray(-lineEndBytes)]);
        this.line = { isOfMessage, end: soFar.subarray(-lineEndBytes) };
        at = bytes.length;
        break;
      }
      this.line = undefined;
      const end = feedAt + 1 + (isOfMessage ? payloadBytes(line?.end, bytes, feedAt) + 2 : 0);
      if (end > bytes.length && end - at >= minWholeBytes && end - at <= maxWholeBytes) {
        const memory = Buffer.allocUnsafeSlow(end - at);
        this.whole = { memory, filledBytes: bytes.copy(memory, 0, at) };
        this.leftBytes = 0;
        return at;
      }
      at = end;
    }
    this.leftBytes = at - bytes.length;
    return bytes.length;
  }
}

const payloadBytes = (begun: Buffer | undefined, bytes: Buffer, feedAt: number): number =>
  begun === undefined
    ? numberBefore(bytes, feedAt)
    : numberBefore(Buffer.concat([begun, bytes.subarray(0, feedAt)]), begun.length + feedAt);

/** Copies outside Node's buffer pool, since a retained small buffer would keep its whole pool slab alive. */
function ownCopy(bytes: Buffer, length: number): Buffer {
  const copy = Buffer.allocUnsafeSlow(length);
  bytes.copy(copy, 0, 0, length);
  return copy;
}
