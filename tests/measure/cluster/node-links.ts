/**
 * A proxy between each node and nats-server, for one-way partitions: one side notices, and the connection stays open.
 */
import { systemClock, systemRandom } from '../../../src/base/index.js';
import { LinkProxy } from '../../../src/tools/faults/proxy/link-proxy.js';
import { ShapedLink } from '../../../src/tools/faults/proxy/shaped-link.js';
import { unshaped } from '../../../src/tools/faults/shaping.js';

const loopback = '127.0.0.1';

/** `mute`: nothing that the node sends arrives. `deaf`: nothing that is sent to it arrives. */
export type OneWayPartition = 'mute' | 'deaf';

type ProxiedNodeLink = { readonly proxy: LinkProxy; readonly mute: ShapedLink; readonly deaf: ShapedLink };

export class NodeLinks {
  private constructor(private readonly links: ReadonlyMap<string, ProxiedNodeLink>) {}

  static async open(nodeIds: readonly string[], natsPort: number): Promise<NodeLinks> {
    const open = async (node: string): Promise<readonly [string, ProxiedNodeLink]> => {
      const [mute, deaf] = [new ShapedLink(systemRandom), new ShapedLink(systemRandom)];
      const options = { listenHost: loopback, listenPort: 0, target: { host: loopback, port: natsPort } };
      const proxy = await LinkProxy.listen(options, { forward: mute, backward: deaf }, systemClock);
      return [node, { proxy, mute, deaf }];
    };
    return new NodeLinks(new Map(await Promise.all(nodeIds.map(open))));
  }

  /** Where the node finds nats-server. */
  urlOf(node: string): string {
    return `nats://${loopback}:${this.linkOf(node).proxy.port}`;
  }

  private linkOf(node: string): ProxiedNodeLink {
    return this.links.get(node) as ProxiedNodeLink;
  }

  setPartition(node: string, cut: OneWayPartition, isCut: boolean): void {
    const link = this.linkOf(node);
    link[cut].setShape({ ...unshaped, cut: isCut });
    link.proxy.reshape();
  }

  async close(): Promise<void> {
    await Promise.all([...this.links.values()].map(({ proxy }) => proxy.close()));
  }
}
