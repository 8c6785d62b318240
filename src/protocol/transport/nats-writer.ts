/**
 * Writes operations to a NATS server. Everything that one callback of the event loop and its promises publish goes out
 * in one system call. Small payloads are copied into a reused buffer, and large ones are written from where they are.
 *
 * Invariant: the part of the buffer that the socket has not yet handed to the kernel is never overwritten.
 */
import type { Writable } from 'node:stream';

export type Output = Pick<Writable, 'write' | 'cork' | 'uncork' | 'writableLength'>;

type Verbs = { readonly plain: string; readonly withHeaders: string };
const clientVerbs: Verbs = { plain: 'PUB', withHeaders: 'HPUB' };
export const leafVerbs: Verbs = { plain: 'LMSG', withHeaders: 'HMSG' };

const bufferBytes = 64 * 1024;
/** A smaller payload is cheaper to copy than to write separately. */
const largeBytes = 4 * 1024;
/** UTF-8 takes at most this many bytes for one UTF-16 code unit. */
const maxBytesPerUnit = 3;
const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const settled = Promise.resolve();

/** The writers with output, which is also sent if the process exits first. */
let due: NatsWriter[] = [];
let isExitWatched = false;

function flushDue(): void {
  const writers = due;
  due = [];
  for (const writer of writers) writer.flushIfDue();
}

/** A tick that is requested from a promise callback runs once no promise callback is left. */
const afterPromises = (): void => process.nextTick(flushDue);

export class NatsWriter {
  private buffer = Buffer.allocUnsafeSlow(bufferBytes);
  /** The bytes of `buffer` from `start` to `end` follow `pieces`. */
  private start = 0;
  private end = 0;
  private pieces: Buffer[] = [];
  private isFlushDue = false;

  /** `verbs` are the operations that send a message without and with headers. */
  constructor(
    private readonly output: Output,
    private readonly verbs: Verbs = clientVerbs,
  ) {
    if (!isExitWatched) process.on('exit', flushDue);
    isExitWatched = true;
  }

  /** Writes an operation without a payload. `line` includes its line end. */
  send(line: string): void {
    this.text(line);
  }

  /** `headers` is a formatted block of `headerBytes` bytes, or empty. The payload's pieces have `bytes` bytes in all. */
  publish(
    subject: string,
    replyTo: string | undefined,
    headers: string,
    headerBytes: number,
    payload: Buffer | readonly Buffer[],
    bytes: number,
  ): void {
    const subjects = replyTo === undefined ? subject : `${subject} ${replyTo}`;
    if (headerBytes === 0) this.text(`${this.verbs.plain} ${subjects} ${bytes}\r\n`);
    else this.text(`${this.verbs.withHeaders} ${subjects} ${headerBytes} ${headerBytes + bytes}\r\n${headers}`);
    if (payload instanceof Uint8Array) this.bytes(payload);
    else for (const piece of payload) this.bytes(piece);
    this.reserve(2);
    this.buffer[this.end++] = carriageReturn;
    this.buffer[this.end++] = lineFeed;
  }

  private text(text: string): void {
    const maxBytes = text.length * maxBytesPerUnit;
    if (maxBytes > bufferBytes) this.bytes(Buffer.from(text));
    else {
      this.reserve(maxBytes);
      this.end += this.buffer.write(text, this.end);
    }
    if (this.isFlushDue) return;
    this.isFlushDue = true;
    if (due.push(this) === 1) void settled.then(afterPromises);
  }

  private bytes(bytes: Buffer): void {
    if (bytes.length >= largeBytes) {
      this.cut();
      this.pieces.push(bytes);
    } else if (bytes.length > 0) {
      this.reserve(bytes.length);
      this.buffer.set(bytes, this.end);
      this.end += bytes.length;
    }
  }

  private reserve(bytes: number): void {
    if (this.end + bytes <= bufferBytes) return;
    this.flush();
    if (this.end === 0) return;
    this.buffer = Buffer.allocUnsafeSlow(bufferBytes);
    this.start = 0;
    this.end = 0;
  }

  private cut(): void {
    if (this.end > this.start) this.pieces.push(this.buffer.subarray(this.start, this.end));
    this.start = this.end;
  }

  flushIfDue(): void {
    if (!this.isFlushDue) return;
    this.isFlushDue = false;
    this.flush();
  }

  private flush(): void {
    this.cut();
    const { pieces } = this;
    const output = this.output;
    if (pieces.length === 0) return;
    this.pieces = [];
    if (pieces.length === 1) output.write(pieces[0]);
    else {
      output.cork();
      for (const piece of pieces) output.write(piece);
      output.uncork();
    }
    if (output.writableLength > 0) return;
    this.start = 0;
    this.end = 0;
  }
}
