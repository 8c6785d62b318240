/**
 * Cuts what a NATS server sends so that a large message is in one piece. The client library (2.29) would gather it in a buffer that
 * doubles, out of a new buffer for each read. Here it gets memory of its own size, and the socket reads the rest of it straight into that.
 *
 * Invariant: every byte is passed on, once and in order, whatever it is. Only where the cuts lie follows from the protocol.
 */

/** What is smaller the library gathers at little cost. */
const minWholeBytes = 8 * 1024;
/** No server takes more: such a length is no reason to take memory. */
const maxWholeBytes = 128 * 1024 * 1024;
/** Of a control line: enough for its last number. */
const lineEndBytes = 16;

const [carriageReturn, lineFeed, zero, nine] = Buffer.from('\r\n09') as unknown as [number, number, number, number];
/** Of MSG and HMSG. No other word of a server begins so. */
const firstBytesOfMessages = Buffer.from('MmHh');

/** For all sockets: what is read into it is copied before the next read. */
const shared = Buffer.allocUnsafeSlow(64 * 1024);

/** The number that stands before the line feed at `end`, and its carriage return. */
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
  /** Of a small message that an earlier read ended in. */
  private leftBytes = 0;
  /** The control line that an earlier read ended in. */
  private line: { readonly isOfMessage: boolean; readonly end: Buffer } | undefined;

  constructor(private readonly pass: (bytes: Buffer) => void) {}

  /** Where the next read is to go. */
  get memory(): Buffer {
    return this.whole?.memory.subarray(this.whole.filledBytes) ?? shared;
  }

  /** So many bytes were read into `memory`. True: the next read is to go elsewhere. */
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

  /** Gives where a large message begins that these bytes end in, or else their end. */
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

/** A small buffer that is kept would keep the whole pool that it was cut from. */
function ownCopy(bytes: Buffer, length: number): Buffer {
  const copy = Buffer.allocUnsafeSlow(length);
  bytes.copy(copy, 0, 0, length);
  return copy;
}
