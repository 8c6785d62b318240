/** The link between a node and NATS. Nodes have no other connection, so cutting it partitions the node from all nodes and clients. */
import { systemClock, systemRandom } from '../../base/index.js';
import { LinkProxy, ShapedLink, unshaped } from '../faults/index.js';
import { type Broker, loopback } from './broker.js';

export type LinkDirection = 'fromNode' | 'toNode';

export class PartitionableLink {
  private constructor(
    private readonly proxy: LinkProxy,
    private readonly leafProxy: LinkProxy,
    private readonly directions: Readonly<Record<LinkDirection, ShapedLink>>,
  ) {}

  static async open(broker: Pick<Broker, 'port' | 'leafPort'>): Promise<PartitionableLink> {
    const [forward, backward] = [new ShapedLink(systemRandom), new ShapedLink(systemRandom)];
    const proxyTo = (port: number): Promise<LinkProxy> => {
      const options = { listenHost: loopback, listenPort: 0, target: { host: loopback, port } };
      return LinkProxy.listen(options, { forward, backward }, systemClock);
    };
    const directions = { fromNode: forward, toNode: backward };
    return new PartitionableLink(await proxyTo(broker.port), await proxyTo(broker.leafPort), directions);
  }

  get port(): number {
    return this.proxy.port;
  }

  get leafPort(): number {
    return this.leafProxy.port;
  }

  get isPartitioned(): boolean {
    return Object.values(this.directions).some(({ shape }) => shape.cut);
  }

  /** Withholds all bytes without closing a connection, so that neither side is told. */
  partition(): void {
    this.setPartitioned(true);
  }

  /** Drops what was withheld, because a write that arrived now could land in the next test. The node reconnects. */
  heal(): void {
    if (!this.isPartitioned) return;
    this.proxy.reset();
    this.leafProxy.reset();
    this.setPartitioned(false);
  }

  private setPartitioned(isCut: boolean): void {
    this.setCut('fromNode', isCut);
    this.setCut('toNode', isCut);
  }

  /** Withholds the bytes of one direction, or lets them pass again, including those that were withheld. */
  setCut(direction: LinkDirection, isCut: boolean): void {
    this.directions[direction].setShape({ ...unshaped, cut: isCut });
    this.proxy.onShapeChanged();
    this.leafProxy.onShapeChanged();
  }

  async close(): Promise<void> {
    await Promise.all([this.proxy.close(), this.leafProxy.close()]);
  }
}
