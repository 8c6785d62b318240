/** Server-sent events: what goes on, told to a page for as long as it listens. */
import type { ServerResponse } from 'node:http';

/** A page that does not keep up has so much waiting at most. */
const maxWaitingBytes = 4 * 1024 * 1024;
/** Something has to come now and then, or whoever stands between closes the connection. */
const beatMs = 15_000;

export class EventStream {
  private readonly control = new AbortController();
  private readonly beat: NodeJS.Timeout;

  constructor(private readonly response: ServerResponse) {
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    response.write('retry: 2000\n\n');
    this.beat = setInterval(() => response.write(':\n\n'), beatMs);
    response.on('close', () => {
      clearInterval(this.beat);
      this.control.abort();
    });
  }

  /** Aborted when nobody listens any more. */
  get signal(): AbortSignal {
    return this.control.signal;
  }

  get isLate(): boolean {
    return this.response.writableLength > maxWaitingBytes;
  }

  tell(event: string, data: object): void {
    if (!this.signal.aborted) this.response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
  }

  /** Until the page has taken what waits for it. */
  async drained(): Promise<void> {
    if (!this.isLate) return;
    await new Promise<void>((resolve) => {
      this.response.once('drain', resolve);
      this.signal.addEventListener('abort', () => resolve(), { once: true });
    });
  }

  end(): void {
    this.response.end();
  }
}
