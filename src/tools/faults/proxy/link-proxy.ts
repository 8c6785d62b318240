/**
 * A TCP proxy between one pair of endpoints.
 *
 * Invariant: at most `maxConnections` are open, and a new one beyond that resets the oldest. Otherwise connections
 * would pile up during a partition, which hides their closing while the dialler keeps reconnecting.
 */
import { createServer, type Server, type Socket } from 'node:net';
import { type Clock, messageOf, RingraftError } from '../../../base/index.js';
import { type LinkPair, ProxiedConnection, type ProxyTarget } from './proxied-connection.js';

const maxConnections = 256;

export type LinkProxyOptions = {
  readonly listenHost: string;
  /** 0 chooses a free port. */
  readonly listenPort: number;
  readonly target: ProxyTarget;
};

export class LinkProxy {
  private readonly connections = new Set<ProxiedConnection>();

  private constructor(
    private readonly server: Server,
    private readonly links: LinkPair,
    private readonly target: ProxyTarget,
    private readonly clock: Clock,
  ) {
    server.on('connection', (socket: Socket) => this.accept(socket));
  }

  /** Rejects with UNREACHABLE if the port is in use. */
  static listen(
    { listenHost, listenPort, target }: LinkProxyOptions,
    links: LinkPair,
    clock: Clock,
  ): Promise<LinkProxy> {
    return new Promise((resolve, reject) => {
      const server = createServer({ allowHalfOpen: true, noDelay: true });
      const proxy = new LinkProxy(server, links, target, clock);
      server.once('error', (cause) => {
        const message = `cannot listen on ${listenHost}:${listenPort}: ${messageOf(cause)}`;
        reject(new RingraftError('UNREACHABLE', message, { cause }));
      });
      server.listen(listenPort, listenHost, () => resolve(proxy));
    });
  }

  get port(): number {
    const address = this.server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  get connectionCount(): number {
    return this.connections.size;
  }

  /** Call this after the shape of either link has changed. */
  onShapeChanged(): void {
    for (const connection of this.connections) connection.onShapeChanged();
  }

  /** Resets all connections, and returns their number. */
  reset(): number {
    const { size } = this.connections;
    for (const connection of this.connections) connection.reset();
    return size;
  }

  close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.server.close(() => resolve()));
    for (const connection of this.connections) connection.destroy();
    return closed;
  }

  private accept(socket: Socket): void {
    const connection = new ProxiedConnection(socket, this.links, this.target, this.clock, () => {
      this.connections.delete(connection);
    });
    this.connections.add(connection);
    const [oldest] = this.connections;
    if (this.connections.size > maxConnections) oldest?.reset();
  }
}
