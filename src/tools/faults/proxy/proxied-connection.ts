/**
 * One connection through a proxy: the dialler's socket, the proxy's socket to the target, and a pump for each
 * direction.
 */
import { Socket } from 'node:net';
import type { Clock } from '../../../base/index.js';
import { Pump } from './pump.js';
import type { ShapedLink } from './shaped-link.js';

/** The links of a connection: `forward` from the dialler to the target, and `backward` the other way. */
export type LinkPair = { readonly forward: ShapedLink; readonly backward: ShapedLink };

export type ProxyTarget = { readonly host: string; readonly port: number };

export class ProxiedConnection {
  private readonly upstream = new Socket({ allowHalfOpen: true });
  private readonly forward: Pump;
  private readonly backward: Pump;
  private state: 'waiting' | 'dialling' | 'open' = 'waiting';
  private isClosed = false;

  constructor(
    private readonly downstream: Socket,
    private readonly links: LinkPair,
    private readonly target: ProxyTarget,
    clock: Clock,
    private readonly onClosed: () => void,
  ) {
    const { downstream: downstreamSocket, upstream: upstreamSocket } = this;
    this.forward = new Pump(downstreamSocket, upstreamSocket, links.forward, clock);
    this.backward = new Pump(upstreamSocket, downstreamSocket, links.backward, clock);
    for (const socket of [downstreamSocket, upstreamSocket]) {
      // Errors are handled by the 'close' event that follows.
      socket.on('error', () => {});
      socket.on('close', () => this.onSocketClosed());
    }
    // If the dialler gives up before the target was dialled, the target never sees the connection.
    downstreamSocket.on('end', () => {
      if (this.state === 'waiting') this.destroy();
    });
    this.dial();
  }

  /** Call this after the shape of either link has changed. */
  reshape(): void {
    this.dial();
    this.forward.reshape();
    this.backward.reshape();
  }

  reset(): void {
    this.downstream.resetAndDestroy();
    if (this.state === 'waiting') this.upstream.destroy();
    else this.upstream.resetAndDestroy();
    this.forward.discard();
    this.backward.discard();
  }

  destroy(): void {
    this.downstream.destroy();
    this.upstream.destroy();
    this.forward.discard();
    this.backward.discard();
  }

  /** A TCP handshake needs both directions. If either is cut, the connection waits, as it would for retransmissions. */
  private dial(): void {
    const { forward, backward } = this.links;
    if (this.state !== 'waiting' || this.isClosed || forward.shape.cut || backward.shape.cut) return;
    this.state = 'dialling';
    this.upstream.setNoDelay(true);
    this.upstream.connect(this.target.port, this.target.host, () => {
      this.state = 'open';
      this.forward.open();
      this.backward.open();
    });
  }

  private onSocketClosed(): void {
    // A connection that never opened has nothing to deliver, so both sockets are closed at once.
    if (this.state !== 'open') {
      this.downstream.resetAndDestroy();
      this.upstream.destroy();
    }
    if (this.isClosed || !this.downstream.destroyed || !this.upstream.destroyed) return;
    this.isClosed = true;
    this.forward.discard();
    this.backward.discard();
    this.onClosed();
  }
}
