/** The streams, environment and interrupt signal of a command. Data goes to `out`, everything else to `err`. */
export type Io = {
  readonly out: NodeJS.WritableStream & { readonly isTTY?: boolean; readonly columns?: number };
  readonly err: NodeJS.WritableStream & { readonly isTTY?: boolean; readonly columns?: number };
  readonly in: AsyncIterable<Uint8Array> & { readonly isTTY?: boolean };
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
};

/** Reads the input to its end. */
export async function readAll(input: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of input) chunks.push(chunk);
  return Buffer.concat(chunks);
}

/** Writes with backpressure: if the stream's buffer is full, resolves only once it has drained. */
export function write(stream: NodeJS.WritableStream, data: string | Uint8Array): Promise<void> {
  if (stream.write(data)) return Promise.resolve();
  return new Promise((resolve) => stream.once('drain', resolve));
}

const flushThreshold = 16_384;

/**
 * Coalesces many short writes into few long ones. Buffered text is flushed no later than the end of the current event
 * loop iteration.
 */
export class CoalescingWriter {
  private text = '';
  private timer: NodeJS.Immediate | undefined;
  private lastWrite = Promise.resolve();

  constructor(private readonly stream: NodeJS.WritableStream) {}

  /** Buffers the text. If that causes a flush, returns a promise that the caller awaits for backpressure. */
  add(text: string): Promise<void> | undefined {
    this.text += text;
    if (this.text.length >= flushThreshold) return this.flush();
    this.timer ??= setImmediate(() => void this.flush());
    return undefined;
  }

  flush(): Promise<void> {
    clearImmediate(this.timer);
    this.timer = undefined;
    if (this.text !== '') this.lastWrite = write(this.stream, this.text);
    this.text = '';
    return this.lastWrite;
  }
}
