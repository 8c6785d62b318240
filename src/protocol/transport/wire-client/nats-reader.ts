/**
 * Parses the byte stream from a NATS server (the client protocol in the NATS documentation). Hot path: the socket reads
 * directly into `readBuffer`, and a control line is parsed without an intermediate string.
 *
 * Invariants:
 * 1. The events do not depend on how the stream is split into reads.
 * 2. A payload never shares memory with a later read, so it stays valid indefinitely.
 * 3. After `onMalformed` there is no further event.
 */
import { emptyBytes } from '../../../base/index.js';
import { type BusMessage, maxHeaderBytes } from '../bus.js';
import { validReplySubject } from '../connections/connection.js';
import { parseHeaders, reportsNoResponders } from '../connections/nats-headers.js';

/** The handlers must not throw: Node.js would go on reading into the buffer of the previous read. */
export type ServerEvents = {
  onMessage(subscriptionId: number, message: BusMessage): void;
  /** A message on a leaf connection, with the queue groups that it is for. */
  onLeafMessage?(queues: readonly string[], message: BusMessage): void;
  /**
   * On a leaf connection: the subject between these offsets has got its first subscriber outside a queue group, or lost its
   * last. `bytes` is valid only during the call.
   */
  onInterest?(bytes: Buffer, start: number, end: number, hasSubscriber: boolean): void;
  /** Any other operation, such as `INFO`, `PING` or `-ERR`. `name` is in upper case. */
  onOperation(name: string, argument: string): void;
  /** The stream is not the NATS protocol. */
  onMalformed(): void;
};

/** The control line of a message. `totalBytes` includes `headerBytes`. */
type MessageHead = {
  subject: string;
  subscriptionId: number;
  replyTo: string | undefined;
  headerBytes: number;
  totalBytes: number;
};

/** No server accepts a larger message, so a larger declared length does not justify an allocation. */
const maxMessageBytes = 128 * 1024 * 1024;
/** The longest line is the `INFO` of a large cluster. */
const maxLineBytes = 1024 * 1024;
/** `HMSG subject sid reply headerBytes totalBytes` */
const maxFields = 6;
const lineEndBytes = 2;

const tab = 0x09;
const lineFeed = 0x0a;
const carriageReturn = 0x0d;
const space = 0x20;
const plus = 0x2b;
const minus = 0x2d;
const digitZero = 0x30;
const lowerCaseBit = 0x20;
const letterH = 0x68;
const letterL = 0x6c;
const letterM = 0x6d;
const letterS = 0x73;

/** The read buffer of all sockets. Everything that outlives a read is copied out of it. */
const sharedReadBuffer = Buffer.allocUnsafeSlow(64 * 1024);
/** The start and end offsets of the first fields of the line being parsed, and the number of all its fields. */
const fieldOffsets = new Int32Array(2 * maxFields);
let fieldCount = 0;

/** Finds the fields of a line. Returns the offset of its line feed, or -1 if the bytes end before it. */
function scanLine(bytes: Buffer, start: number, length: number): number {
  let count = 0;
  for (let offset = start, fieldStart = start; offset < length; offset++) {
    const byte = bytes[offset] as number;
    // Hot path: a literal is faster than a constant of the module. It is the code of a space.
    if (byte > 0x20) continue;
    if (byte !== space && byte !== tab && byte !== carriageReturn && byte !== lineFeed) continue;
    if (offset > fieldStart && ++count <= maxFields) {
      fieldOffsets[2 * count - 2] = fieldStart;
      fieldOffsets[2 * count - 1] = offset;
    }
    if (byte === lineFeed) {
      fieldCount = count;
      return offset;
    }
    fieldStart = offset + 1;
  }
  return -1;
}

const textField = (bytes: Buffer, fieldIndex: number): string =>
  bytes.toString('utf8', fieldOffsets[2 * fieldIndex], fieldOffsets[2 * fieldIndex + 1]);

/** Returns NaN if the field is not a decimal number. */
function numberField(bytes: Buffer, fieldIndex: number): number {
  let number = 0;
  for (
    let offset = fieldOffsets[2 * fieldIndex] as number;
    offset < (fieldOffsets[2 * fieldIndex + 1] as number);
    offset++
  ) {
    const digit = (bytes[offset] as number) - digitZero;
    if (digit < 0 || digit > 9) return Number.NaN;
    number = number * 10 + digit;
  }
  return number;
}

const parseByteCount = (text = ''): number => (/^\d+$/.test(text) ? Number(text) : Number.NaN);

/** Copies outside Node's buffer pool, since a retained small buffer would keep its whole pool slab alive. */
function unpooledCopy(bytes: Buffer, start: number, end: number, length = end - start): Buffer {
  const copy = Buffer.allocUnsafeSlow(length);
  bytes.copy(copy, 0, start, end);
  return copy;
}

export class NatsReader {
  private readonly head: MessageHead = {
    subject: '',
    subscriptionId: 0,
    replyTo: undefined,
    headerBytes: 0,
    totalBytes: 0,
  };
  /** The body of the message in `head`, if an earlier read ended in it. The socket reads the rest directly into it. */
  private body: Buffer | undefined;
  private filledBytes = 0;
  /** The start of the control line in which an earlier read ended. */
  private partialLine: Buffer | undefined;
  private isMalformed = false;
  /** On a leaf connection: the queue groups of the message in `head`. */
  private queues: readonly string[] = [];

  constructor(
    private readonly events: ServerEvents,
    private readonly isLeaf = false,
  ) {}

  /** The buffer for the next read. */
  get readBuffer(): Buffer {
    return this.body === undefined ? sharedReadBuffer : this.body.subarray(this.filledBytes);
  }

  /** Processes `count` bytes that were read into `readBuffer`. */
  consume(byteCount: number): void {
    const { body: partialBody } = this;
    const partialLine = this.partialLine;
    if (this.isMalformed) return;
    if (partialBody !== undefined) {
      this.filledBytes += byteCount;
      if (this.filledBytes < partialBody.length) return;
      this.body = undefined;
      this.deliver(partialBody, 0, partialBody.subarray(this.head.headerBytes, this.head.totalBytes));
    } else if (partialLine === undefined) this.parse(sharedReadBuffer, byteCount);
    else {
      this.partialLine = undefined;
      this.parse(Buffer.concat([partialLine, sharedReadBuffer.subarray(0, byteCount)]), partialLine.length + byteCount);
    }
  }

  /** Processes bytes that were read elsewhere, as they are with TLS. */
  push(bytes: Buffer): void {
    for (let offset = 0; offset < bytes.length;) {
      const byteCount = bytes.copy(this.readBuffer, 0, offset);
      offset += byteCount;
      this.consume(byteCount);
    }
  }

  private parse(bytes: Buffer, length: number): void {
    const { head } = this;
    // All payloads of one read share one copy, which begins with the first of them.
    let payloadCopy: Buffer | undefined;
    let copyStart = 0;
    for (let offset = 0; offset < length && !this.isMalformed;) {
      const lineFeedOffset = scanLine(bytes, offset, length);
      if (lineFeedOffset < 0) {
        if (length - offset > maxLineBytes) this.fail();
        else this.partialLine = unpooledCopy(bytes, offset, length);
        return;
      }
      const start = lineFeedOffset + 1;
      if (!this.parseLine(bytes, offset, lineFeedOffset)) {
        offset = start;
        continue;
      }
      const payloadStart = start + head.headerBytes;
      const payloadEnd = start + head.totalBytes;
      offset = payloadEnd + lineEndBytes;
      if (offset > length) {
        this.body = unpooledCopy(bytes, start, length, offset - start);
        this.filledBytes = length - start;
      } else if (payloadStart === payloadEnd) this.deliver(bytes, start, emptyBytes);
      else {
        if (payloadCopy === undefined) {
          payloadCopy = unpooledCopy(bytes, payloadStart, length);
          copyStart = payloadStart;
        }
        this.deliver(bytes, start, payloadCopy.subarray(payloadStart - copyStart, payloadEnd - copyStart));
      }
    }
  }

  /** Follows `scanLine`. Returns true if the line begins a message, which `head` then describes. */
  private parseLine(bytes: Buffer, start: number, lineFeedOffset: number): boolean {
    // No other operation of a server begins with the first letter of MSG or HMSG.
    const firstLetter = (bytes[start] as number) | lowerCaseBit;
    if (this.isLeaf) {
      const secondLetter = (bytes[start + 1] as number) | lowerCaseBit;
      if (firstLetter === letterL && secondLetter === letterS) return this.parseInterest(bytes, start);
      const isWithoutHeaders = firstLetter === letterL && secondLetter === letterM;
      if (isWithoutHeaders || firstLetter === letterH)
        return this.parseLeafLine(bytes.toString('utf8', start, lineFeedOffset), !isWithoutHeaders);
    }
    if (firstLetter !== letterM && firstLetter !== letterH) {
      const [, name = '', argument = ''] =
        /^(\S*)\s*(.*)$/s.exec(bytes.toString('utf8', start, lineFeedOffset).trim()) ?? [];
      this.events.onOperation(name.toUpperCase(), argument);
      return false;
    }
    const { head } = this;
    const replyFields = fieldCount - (firstLetter === letterH ? 5 : 4);
    if (replyFields !== 0 && replyFields !== 1) return this.fail();
    head.subject = textField(bytes, 1);
    head.subscriptionId = numberField(bytes, 2);
    head.replyTo = replyFields === 1 ? validReplySubject(textField(bytes, 3)) : undefined;
    head.headerBytes = firstLetter === letterH ? numberField(bytes, fieldCount - 2) : 0;
    head.totalBytes = numberField(bytes, fieldCount - 1);
    return (head.headerBytes <= head.totalBytes && head.totalBytes <= maxMessageBytes) || this.fail();
  }

  /** `LS+ subject` or `LS- subject`. A queue subscription has further fields. */
  private parseInterest(bytes: Buffer, start: number): false {
    const sign = bytes[start + 2];
    if (sign !== plus && sign !== minus) return this.fail();
    if (fieldCount === 2)
      this.events.onInterest?.(bytes, fieldOffsets[2] as number, fieldOffsets[3] as number, sign === plus);
    return false;
  }

  /** After the subject come `+ reply queues`, `| queues`, a reply subject alone, or nothing. The sizes end the line. */
  private parseLeafLine(line: string, hasHeaders: boolean): boolean {
    const { head } = this;
    const [, subject = '', ...fields] = line.trimEnd().split(/[ \t]+/);
    head.subject = subject;
    head.totalBytes = parseByteCount(fields.pop());
    head.headerBytes = hasHeaders ? parseByteCount(fields.pop()) : 0;
    const marker = fields.length > 1 ? fields.shift() : '+';
    if (marker !== '+' && marker !== '|') return this.fail();
    const replyTo = marker === '+' ? fields.shift() : undefined;
    head.replyTo = replyTo && validReplySubject(replyTo);
    this.queues = fields;
    return (head.headerBytes <= head.totalBytes && head.totalBytes <= maxMessageBytes) || this.fail();
  }

  private emit(message: BusMessage): void {
    if (this.isLeaf) this.events.onLeafMessage?.(this.queues, message);
    else this.events.onMessage(this.head.subscriptionId, message);
  }

  private deliver(bytes: Buffer, headerStart: number, payload: Buffer): void {
    const { subject, replyTo, headerBytes } = this.head;
    if (headerBytes === 0) {
      this.emit({ subject, payload, replyTo, headers: undefined, noResponders: false });
      return;
    }
    const isTooLong = headerBytes > maxHeaderBytes;
    const headerBlock = isTooLong ? '' : bytes.toString('utf8', headerStart, headerStart + headerBytes);
    const headers = isTooLong ? undefined : parseHeaders(headerBlock);
    const noResponders = headers !== undefined && payload.length === 0 && reportsNoResponders(headerBlock);
    const message = { subject, payload, replyTo, headers, noResponders };
    this.emit(headers === undefined ? { ...message, hasBadHeaders: true } : message);
  }

  private fail(): false {
    this.isMalformed = true;
    this.events.onMalformed();
    return false;
  }
}
