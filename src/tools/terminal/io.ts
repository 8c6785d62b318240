/** What a command may touch of the outside: data go to `out`, everything else to `err`. */
export type Io = {
  readonly out: NodeJS.WritableStream & { readonly isTTY?: boolean; readonly columns?: number };
  readonly err: NodeJS.WritableStream & { readonly isTTY?: boolean; readonly columns?: number };
  readonly in: AsyncIterable<Uint8Array> & { readonly isTTY?: boolean };
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
};

/** Everything that stands on standard input. */
export async function readAll(input: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of input) chunks.push(chunk);
  return Buffer.concat(chunks);
}

/** Writes and waits while the reader is slow. */
export function write(stream: NodeJS.WritableStream, data: string | Uint8Array): Promise<void> {
  if (stream.write(data)) return Promise.resolve();
  return new Promise((resolve) => stream.once('drain', resolve));
}

const joinedLength = 16_384;

/** Many short texts, written as few long ones; none waits longer than until there is nothing else to do. */
export class JoinedWrites {
  private text = '';
  private timer: NodeJS.Immediate | undefined;
  private written = Promise.resolve();

  constructor(private readonly stream: NodeJS.WritableStream) {}

  /** A promise where there is something to wait for: a slow reader. */
  add(text: string): Promise<void> | undefined {
    this.text += text;
    if (this.text.length >= joinedLength) return this.flush();
    this.timer ??= setImmediate(() => void this.flush());
    return undefined;
  }

  flush(): Promise<void> {
    clearImmediate(this.timer);
    this.timer = undefined;
    if (this.text !== '') this.written = write(this.stream, this.text);
    this.text = '';
    return this.written;
  }
}
