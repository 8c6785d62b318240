/**
 * Writes operations to a NATS server. Everything that one callback of the event loop and its promises publish goes out
 * in one system call. Small payloads are copied into a reused buffer, and large ones are written from where they are.
 *
 * Invariant: the part of the buffer that the socket has not yet handed to the kernel is never overwritten.
 */
import type { Writable } from 'node:stream';
import { nextTick } from '../../../base/index.js';

export type SocketOutput = Pick<Writable, 'write' | 'cork' | 'uncork' | 'writableLength'>;

type PublishVerbs = { readonly plain: string; readonly withHeaders: string };
const clientVerbs: PublishVerbs = { plain: 'PUB', withHeaders: 'HPUB' };
export const leafVerbs: PublishVerbs = { plain: 'LMSG', withHeaders: 'HMSG' };

const bufferBytes = 64 * 1024;
/** A smaller payload is cheaper to copy than to write separately. */
const minZeroCopyBytes = 4 * 1024;
/** UTF-8 takes at most this many bytes for one UTF-16 code unit. */
const maxBytesPerCodeUnit = 3;
const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const resolvedPromise = Promise.resolve();

/** The writers with output, which is also sent if the process exits first. */
let pendingWriters: NatsWriter[] = [];
let hasExitHook = false;

function flushPendingWriters(): void {
  const writers = pendingWriters;
  pendingWriters = [];
  for (const writer of writers) writer.flushIfPending();
}

/** A tick that is requested from a promise callback runs once no promise callback is left. */
const flushAfterPromises = (): void => nextTick(flushPendingWriters);

export class NatsWriter {
  private buffer = Buffer.allocUnsafeSlow(bufferBytes);
  /** The bytes of `buffer` from `start` to `end` follow `chunks`. */
  private start = 0;
  private end = 0;
  private chunks: Buffer[] = [];
  private isFlushPending = false;

  /** `verbs` are the operations that send a message without and with headers. */
  constructor(
    private readonly output: SocketOutput,
    private readonly verbs: PublishVerbs = clientVerbs,
  ) {
    if (!hasExitHook) process.on('exit', flushPendingWriters);
    hasExitHook = true;
  }

  /** Writes an operation without a payload. `line` includes its line end. */
  send(line: string): void {
    this.writeText(line);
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
    if (headerBytes === 0) this.writeText(`${this.verbs.plain} ${subjects} ${bytes}\r\n`);
    else this.writeText(`${this.verbs.withHeaders} ${subjects} ${headerBytes} ${headerBytes + bytes}\r\n${headers}`);
    if (payload instanceof Uint8Array) this.writeBytes(payload);
    else for (const chunk of payload) this.writeBytes(chunk);
    this.reserve(2);
    this.buffer[this.end++] = carriageReturn;
    this.buffer[this.end++] = lineFeed;
  }

  private writeText(text: string): void {
    const maxBytes = text.length * maxBytesPerCodeUnit;
    if (maxBytes > bufferBytes) this.writeBytes(Buffer.from(text));
    else {
      this.reserve(maxBytes);
      this.end += this.buffer.write(text, this.end);
    }
    if (this.isFlushPending) return;
    this.isFlushPending = true;
    if (pendingWriters.push(this) === 1) void resolvedPromise.then(flushAfterPromises);
  }

  private writeBytes(bytes: Buffer): void {
    if (bytes.length >= minZeroCopyBytes) {
      this.sealChunk();
      this.chunks.push(bytes);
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

  private sealChunk(): void {
    if (this.end > this.start) this.chunks.push(this.buffer.subarray(this.start, this.end));
    this.start = this.end;
  }

  flushIfPending(): void {
    if (!this.isFlushPending) return;
    this.isFlushPending = false;
    this.flush();
  }

  private flush(): void {
    this.sealChunk();
    const { chunks } = this;
    const output = this.output;
    if (chunks.length === 0) return;
    this.chunks = [];
    if (chunks.length === 1) output.write(chunks[0]);
    else {
      output.cork();
      for (const chunk of chunks) output.write(chunk);
      output.uncork();
    }
    if (output.writableLength > 0) return;
    this.start = 0;
    this.end = 0;
  }
}
