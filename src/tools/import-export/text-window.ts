import { maxSourceLength } from './record.js';

/** From this length on the window grows in proportion, so that a long record is not searched and copied once for each chunk. */
export const longLength = 256 * 1024;

/** The part of a text that has been read and not yet consumed, for a reader that has to look ahead. */
export class TextWindow {
  text = '';
  /** The first character of `text` that has not been consumed. */
  at = 0;
  /** The line of that character. */
  line = 1;
  /** `text` reaches the end of the file. */
  isLast = false;
  private failure: { readonly error: unknown } | undefined;
  private readonly chunks: AsyncIterator<string>;

  constructor(chunks: AsyncIterable<string>) {
    this.chunks = chunks[Symbol.asyncIterator]();
  }

  get length(): number {
    return this.text.length - this.at;
  }

  consume({ next, lines }: { readonly next: number; readonly lines: number }): void {
    this.at = next;
    this.line += lines;
  }

  /** Reads at least one more chunk. Offsets into `text` are invalid afterwards. */
  async extend(): Promise<void> {
    this.throwIfUnreadable();
    const { length } = this;
    await this.read();
    if (length >= longLength) await this.fill(2 * length);
  }

  /**
   * Holds at least `length` characters, if the file has them. It then reads twice as many, so that repeated calls copy little. An error
   * of the source waits until the reader needs the text behind it: the rows before it are still imported.
   */
  async lookAhead(length: number): Promise<void> {
    if (this.length < length) await this.fill(2 * length);
  }

  /** Stops as soon as the window is longer than any record with its line end. */
  private async fill(length: number): Promise<void> {
    const wanted = Math.min(length, maxSourceLength + 2);
    while (this.length < wanted && !this.isLast && this.failure === undefined) await this.read();
  }

  throwIfUnreadable(): void {
    if (this.failure !== undefined) throw this.failure.error;
  }

  async close(): Promise<void> {
    await this.chunks.return?.();
  }

  private async read(): Promise<void> {
    try {
      const next = await this.chunks.next();
      this.isLast = next.done === true;
      // Without a slice V8 joins the chunks only once, when the text is next read.
      this.text = (this.at === 0 ? this.text : this.text.slice(this.at)) + (next.done === true ? '' : next.value);
      this.at = 0;
    } catch (error) {
      this.failure = { error };
    }
  }
}
