/** The link between a node and NATS. Nodes have no other connection, so cutting it partitions the node from all nodes and clients. */
import { systemClock, systemRandom } from '../../base/index.js';
import { LinkProxy, ShapedLink, unshaped } from '../faults/index.js';
import { type Broker, loopback } from './broker.js';

export class PartitionableLink {
  private constructor(
    private readonly proxy: LinkProxy,
    private readonly leafProxy: LinkProxy,
    private readonly directions: readonly ShapedLink[],
  ) {}

  static async open(broker: Pick<Broker, 'port' | 'leafPort'>): Promise<PartitionableLink> {
    const [forward, backward] = [new ShapedLink(systemRandom), new ShapedLink(systemRandom)];
    const proxyTo = (port: number): Promise<LinkProxy> => {
      const options = { listenHost: loopback, listenPort: 0, target: { host: loopback, port } };
      return LinkProxy.listen(options, { forward, backward }, systemClock);
    };
    return new PartitionableLink(await proxyTo(broker.port), await proxyTo(broker.leafPort), [forward, backward]);
  }

  get port(): number {
    return this.proxy.port;
  }

  get leafPort(): number {
    return this.leafProxy.port;
  }

  get isPartitioned(): boolean {
    return this.directions.some(({ shape }) => shape.cut);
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

  private setPartitioned(cut: boolean): void {
    for (const direction of this.directions) direction.setShape({ ...unshaped, cut });
    this.proxy.reshape();
    this.leafProxy.reshape();
  }
}
