/** A stream of server-sent events to one page. */
import type { ServerResponse } from 'node:http';

/** A page with more than this many bytes buffered counts as falling behind. */
const maxBufferedBytes = 4 * 1024 * 1024;
/** The keep-alive interval. Proxies close idle connections. */
const keepAliveMs = 15_000;

export class EventStream {
  private readonly controller = new AbortController();
  private readonly keepAliveTimer: NodeJS.Timeout;

  constructor(private readonly response: ServerResponse) {
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    response.write('retry: 2000\n\n');
    this.keepAliveTimer = setInterval(() => response.write(':\n\n'), keepAliveMs);
    response.on('close', () => {
      clearInterval(this.keepAliveTimer);
      this.controller.abort();
    });
  }

  /** Aborted when the page disconnects. */
  get signal(): AbortSignal {
    return this.controller.signal;
  }

  get isBackedUp(): boolean {
    return this.response.writableLength > maxBufferedBytes;
  }

  send(event: string, data: object): void {
    if (this.signal.aborted || this.response.writableEnded) return;
    this.response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
  }

  /** Backpressure: if the page has fallen behind, waits until the buffer has drained or the page has disconnected. */
  async waitForDrain(): Promise<void> {
    if (!this.isBackedUp) return;
    await new Promise<void>((resolve) => {
      this.response.once('drain', resolve);
      this.signal.addEventListener('abort', () => resolve(), { once: true });
    });
  }

  end(): void {
    clearInterval(this.keepAliveTimer);
    this.response.end();
  }
}
