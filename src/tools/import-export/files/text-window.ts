import { maxRecordTextLength } from '../record-limits.js';

/**
 * From this length on the window doubles when it grows, so that a long record is not searched and copied again for each
 * chunk.
 */
export const longRecordLength = 256 * 1024;

/** The part of a text that has been read and not yet consumed, for a reader that has to look ahead. */
export class TextWindow {
  text = '';
  /** The offset of the first unconsumed character in `text`. */
  offset = 0;
  /** The line number at offset `offset`. */
  line = 1;
  /** Whether `text` reaches the end of the file. */
  isLast = false;
  private failure: { readonly error: unknown } | undefined;
  private readonly chunks: AsyncIterator<string>;

  constructor(chunks: AsyncIterable<string>) {
    this.chunks = chunks[Symbol.asyncIterator]();
  }

  get length(): number {
    return this.text.length - this.offset;
  }

  consume({ next, lines }: { readonly next: number; readonly lines: number }): void {
    this.offset = next;
    this.line += lines;
  }

  /** Reads at least one more chunk. Offsets into `text` are invalid afterwards. */
  async readMore(): Promise<void> {
    this.throwIfUnreadable();
    const { length } = this;
    await this.readChunk();
    if (length >= longRecordLength) await this.fill(2 * length);
  }

  /**
   * Ensures that the window has `length` characters, if the file does. It reads twice that length, so that repeated
   * calls copy little. A read error is deferred until the reader needs the text after it, so that the rows before it
   * are still imported.
   */
  async lookAhead(length: number): Promise<void> {
    if (this.length < length) await this.fill(2 * length);
  }

  /** Reads until the window has `length` characters, or can hold the longest record with its line ending. */
  private async fill(length: number): Promise<void> {
    const targetLength = Math.min(length, maxRecordTextLength + 2);
    while (this.length < targetLength && !this.isLast && this.failure === undefined) await this.readChunk();
  }

  throwIfUnreadable(): void {
    if (this.failure !== undefined) throw this.failure.error;
  }

  async close(): Promise<void> {
    await this.chunks.return?.();
  }

  private async readChunk(): Promise<void> {
    try {
      const next = await this.chunks.next();
      this.isLast = next.done === true;
      // If the text is not sliced, V8 concatenates the chunks only once, when the text is next read.
      this.text =
        (this.offset === 0 ? this.text : this.text.slice(this.offset)) + (next.done === true ? '' : next.value);
      this.offset = 0;
    } catch (error) {
      this.failure = { error };
    }
  }
}
