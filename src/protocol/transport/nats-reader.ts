/**
 * Parses the byte stream from a NATS server (the client protocol in the NATS documentation). Hot path: the socket reads
 * directly into `memory`, and a control line is parsed without an intermediate string.
 *
 * Invariants:
 * 1. The events do not depend on how the stream is split into reads.
 * 2. A payload never shares memory with a later read, so it stays valid indefinitely.
 * 3. After `onMalformed` there is no further event.
 */
import { emptyBytes } from '../../base/index.js';
import { type BusMessage, maxHeaderBytes } from './bus.js';
import { answerable } from './connection.js';
import { parseHeaders, reportsNoResponders } from './nats-headers.js';

/** The handlers must not throw: Node.js would go on reading into the buffer of the previous read. */
export type ServerEvents = {
  onMessage(subscriptionId: number, message: BusMessage): void;
  /** A message on a leaf connection, with the queue groups that it is for. */
  onLeafMessage?(queues: readonly string[], message: BusMessage): void;
  /** Any other operation, such as `INFO`, `PING` or `-ERR`. `name` is in upper case. */
  onOperation(name: string, argument: string): void;
  /** The stream is not the NATS protocol. */
  onMalformed(): void;
};

/** The control line of a message. `totalBytes` includes `headerBytes`. */
type Head = {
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
const zero = 0x30;
const lowerCaseBit = 0x20;
const letterH = 0x68;
const letterL = 0x6c;
const letterM = 0x6d;

/** The read buffer of all sockets. Everything that outlives a read is copied out of it. */
const shared = Buffer.allocUnsafeSlow(64 * 1024);
/** The start and end offsets of the fields of the line being parsed. */
const bounds = new Int32Array(2 * maxFields);

/** Fills `bounds`, and returns the number of fields, or 0 if there are too many. */
function split(bytes: Buffer, start: number, end: number): number {
  let count = 0;
  let isInField = false;
  for (let at = start; at <= end; at++) {
    const byte = bytes[at] as number;
    const isSeparator = byte <= space && (byte === space || byte === tab || byte === carriageReturn || at === end);
    if (isSeparator !== isInField) continue;
    if (count === bounds.length) return 0;
    bounds[count++] = at;
    isInField = !isInField;
  }
  return count / 2;
}

const textField = (bytes: Buffer, field: number): string =>
  bytes.toString('utf8', bounds[2 * field], bounds[2 * field + 1]);

/** Returns NaN if the field is not a decimal number. */
function numberField(bytes: Buffer, field: number): number {
  let number = 0;
  for (let at = bounds[2 * field] as number; at < (bounds[2 * field + 1] as number); at++) {
    const digit = (bytes[at] as number) - zero;
    if (digit < 0 || digit > 9) return Number.NaN;
    number = number * 10 + digit;
  }
  return number;
}

const sizeOf = (field = ''): number => (/^\d+$/.test(field) ? Number(field) : Number.NaN);

/** Copies outside Node's buffer pool, since a retained small buffer would keep its whole pool slab alive. */
function ownCopy(bytes: Buffer, start: number, end: number, length = end - start): Buffer {
  const copy = Buffer.allocUnsafeSlow(length);
  bytes.copy(copy, 0, start, end);
  return copy;
}

export class NatsReader {
  private readonly head: Head = { subject: '', subscriptionId: 0, replyTo: undefined, headerBytes: 0, totalBytes: 0 };
  /** The body of the message in `head`, if an earlier read ended in it. The socket reads the rest directly into it. */
  private body: Buffer | undefined;
  private filledBytes = 0;
  /** The start of the control line in which an earlier read ended. */
  private lineStart: Buffer | undefined;
  private isBroken = false;
  /** On a leaf connection: the queue groups of the message in `head`. */
  private queues: readonly string[] = [];

  constructor(
    private readonly events: ServerEvents,
    private readonly isLeaf = false,
  ) {}

  /** The buffer for the next read. */
  get memory(): Buffer {
    return this.body === undefined ? shared : this.body.subarray(this.filledBytes);
  }

  /** Processes `count` bytes that were read into `memory`. */
  take(count: number): void {
    const { body } = this;
    const lineStart = this.lineStart;
    if (this.isBroken) return;
    if (body !== undefined) {
      this.filledBytes += count;
      if (this.filledBytes < body.length) return;
      this.body = undefined;
      this.deliver(body, 0, body.subarray(this.head.headerBytes, this.head.totalBytes));
    } else if (lineStart === undefined) this.parse(shared, count);
    else {
      this.lineStart = undefined;
      this.parse(Buffer.concat([lineStart, shared.subarray(0, count)]), lineStart.length + count);
    }
  }

  /** Processes bytes that were read elsewhere, as they are with TLS. */
  push(bytes: Buffer): void {
    for (let at = 0; at < bytes.length; ) {
      const count = bytes.copy(this.memory, 0, at);
      at += count;
      this.take(count);
    }
  }

  private parse(bytes: Buffer, length: number): void {
    const { head } = this;
    // All payloads of one read share one copy, which begins with the first of them.
    let copy: Buffer | undefined;
    let copyStart = 0;
    for (let at = 0; at < length && !this.isBroken; ) {
      let feed = at;
      while (feed < length && bytes[feed] !== lineFeed) feed++;
      if (feed === length) {
        if (length - at > maxLineBytes) this.fail();
        else this.lineStart = ownCopy(bytes, at, length);
        return;
      }
      const start = feed + 1;
      if (!this.parseLine(bytes, at, feed)) {
        at = start;
        continue;
      }
      const payloadStart = start + head.headerBytes;
      const payloadEnd = start + head.totalBytes;
      at = payloadEnd + lineEndBytes;
      if (at > length) {
        this.body = ownCopy(bytes, start, length, at - start);
        this.filledBytes = length - start;
      } else if (payloadStart === payloadEnd) this.deliver(bytes, start, emptyBytes);
      else {
        if (copy === undefined) {
          copy = ownCopy(bytes, payloadStart, length);
          copyStart = payloadStart;
        }
        this.deliver(bytes, start, copy.subarray(payloadStart - copyStart, payloadEnd - copyStart));
      }
    }
  }

  /** Returns true if the line begins a message, which `head` then describes. */
  private parseLine(bytes: Buffer, start: number, feed: number): boolean {
    // No other operation of a server begins with the first letter of MSG or HMSG.
    const letter = (bytes[start] as number) | lowerCaseBit;
    if (this.isLeaf) {
      const isPlain = letter === letterL && ((bytes[start + 1] as number) | lowerCaseBit) === letterM;
      if (isPlain || letter === letterH) return this.parseLeafLine(bytes.toString('utf8', start, feed), !isPlain);
    }
    if (letter !== letterM && letter !== letterH) {
      const [, name = '', argument = ''] = /^(\S*)\s*(.*)$/s.exec(bytes.toString('utf8', start, feed).trim()) ?? [];
      this.events.onOperation(name.toUpperCase(), argument);
      return false;
    }
    const { head } = this;
    const count = split(bytes, start, feed);
    const replyFields = count - (letter === letterH ? 5 : 4);
    if (replyFields !== 0 && replyFields !== 1) return this.fail();
    head.subject = textField(bytes, 1);
    head.subscriptionId = numberField(bytes, 2);
    head.replyTo = replyFields === 1 ? answerable(textField(bytes, 3)) : undefined;
    head.headerBytes = letter === letterH ? numberField(bytes, count - 2) : 0;
    head.totalBytes = numberField(bytes, count - 1);
    return (head.headerBytes <= head.totalBytes && head.totalBytes <= maxMessageBytes) || this.fail();
  }

  /** After the subject come `+ reply queues`, `| queues`, a reply subject alone, or nothing. The sizes end the line. */
  private parseLeafLine(line: string, hasHeaders: boolean): boolean {
    const { head } = this;
    const [, subject = '', ...fields] = line.trimEnd().split(/[ \t]+/);
    head.subject = subject;
    head.totalBytes = sizeOf(fields.pop());
    head.headerBytes = hasHeaders ? sizeOf(fields.pop()) : 0;
    const marker = fields.length > 1 ? fields.shift() : '+';
    if (marker !== '+' && marker !== '|') return this.fail();
    const replyTo = marker === '+' ? fields.shift() : undefined;
    head.replyTo = replyTo && answerable(replyTo);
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
    const block = isTooLong ? '' : bytes.toString('utf8', headerStart, headerStart + headerBytes);
    const headers = isTooLong ? undefined : parseHeaders(block);
    const noResponders = headers !== undefined && payload.length === 0 && reportsNoResponders(block);
    const message = { subject, payload, replyTo, headers, noResponders };
    this.emit(headers === undefined ? { ...message, hasBadHeaders: true } : message);
  }

  private fail(): false {
    this.isBroken = true;
    this.events.onMalformed();
    return false;
  }
}
