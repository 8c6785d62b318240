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
  private readonly forwardPump: Pump;
  private readonly backwardPump: Pump;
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
    this.forwardPump = new Pump(downstreamSocket, upstreamSocket, links.forward, clock);
    this.backwardPump = new Pump(upstreamSocket, downstreamSocket, links.backward, clock);
    for (const socket of [downstreamSocket, upstreamSocket]) {
      // Errors are handled by the 'close' event that follows.
      socket.on('error', () => {});
      socket.on('close', () => this.onSocketClosed());
    }
    // If the dialler gives up before the target was dialled, the target never sees the connection.
    downstreamSocket.on('end', () => {
      if (this.state === 'waiting') this.destroy();
    });
    this.dialIfLinksOpen();
  }

  /** Call this after the shape of either link has changed. */
  onShapeChanged(): void {
    this.dialIfLinksOpen();
    this.forwardPump.onShapeChanged();
    this.backwardPump.onShapeChanged();
  }

  reset(): void {
    this.downstream.resetAndDestroy();
    if (this.state === 'waiting') this.upstream.destroy();
    else this.upstream.resetAndDestroy();
    this.forwardPump.discard();
    this.backwardPump.discard();
  }

  destroy(): void {
    this.downstream.destroy();
    this.upstream.destroy();
    this.forwardPump.discard();
    this.backwardPump.discard();
  }

  /** A TCP handshake needs both directions. If either is cut, the connection waits, as it would for retransmissions. */
  private dialIfLinksOpen(): void {
    const { forward: forwardPump, backward: backwardPump } = this.links;
    if (this.state !== 'waiting' || this.isClosed || forwardPump.shape.cut || backwardPump.shape.cut) return;
    this.state = 'dialling';
    this.upstream.setNoDelay(true);
    this.upstream.connect(this.target.port, this.target.host, () => {
      this.state = 'open';
      this.forwardPump.open();
      this.backwardPump.open();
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
    this.forwardPump.discard();
    this.backwardPump.discard();
    this.onClosed();
  }
}
