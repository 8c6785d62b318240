/** A stream of server-sent events to one page. */
import type { ServerResponse } from 'node:http';

/** A page with more than this many bytes buffered counts as falling behind. */
const maxWaitingBytes = 4 * 1024 * 1024;
/** The keep-alive interval. Proxies close idle connections. */
const keepAliveMs = 15_000;

export class EventStream {
  private readonly control = new AbortController();
  private readonly keepAlive: NodeJS.Timeout;

  constructor(private readonly response: ServerResponse) {
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    response.write('retry: 2000\n\n');
    this.keepAlive = setInterval(() => response.write(':\n\n'), keepAliveMs);
    response.on('close', () => {
      clearInterval(this.keepAlive);
      this.control.abort();
    });
  }

  /** Aborted when the page disconnects. */
  get signal(): AbortSignal {
    return this.control.signal;
  }

  get isLate(): boolean {
    return this.response.writableLength > maxWaitingBytes;
  }

  tell(event: string, data: object): void {
    if (this.signal.aborted || this.response.writableEnded) return;
    this.response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
  }

  /** Backpressure: if the page has fallen behind, waits until the buffer has drained or the page has disconnected. */
  async drained(): Promise<void> {
    if (!this.isLate) return;
    await new Promise<void>((resolve) => {
      this.response.once('drain', resolve);
      this.signal.addEventListener('abort', () => resolve(), { once: true });
    });
  }

  end(): void {
    clearInterval(this.keepAlive);
    this.response.end();
  }
}
