/** Reads which cluster a request is for (src/protocol/wire/nats-api/cluster-names.ts). */
import type { BusMessage } from '../../protocol/transport/index.js';
import { atMostOnceHeader, clusterHeader, clusterSuffixOf, nodeHeader } from '../../protocol/wire/index.js';

export class NamedCluster {
  private readonly suffix: string;

  constructor(
    readonly name: string,
    private readonly nodeId: string,
  ) {
    this.suffix = clusterSuffixOf(name);
  }

  /** Returns the request without the cluster's name, or undefined if it names another cluster. */
  accept(message: BusMessage): BusMessage | undefined {
    const { headers } = message;
    if (headers === undefined) return message;
    const cluster = headers[clusterHeader];
    const once = headers[atMostOnceHeader];
    const hasSuffix = once?.startsWith(clusterSuffixOf('')) === true;
    if (cluster === undefined && !hasSuffix) return message;
    if ((cluster ?? this.name) !== this.name || (hasSuffix && once !== this.suffix)) return undefined;
    const otherHeaders: Record<string, string> = {};
    for (const name in headers)
      if (name !== clusterHeader && !(hasSuffix && name === atMostOnceHeader))
        otherHeaders[name] = headers[name] as string;
    return { ...message, headers: otherHeaders };
  }

  /** Like `accept`, for a request that must name this node. `needsCluster`: it must name the cluster too. */
  acceptAddressed(message: BusMessage, needsCluster: boolean): BusMessage | undefined {
    const { [nodeHeader]: node, ...headers } = message.headers ?? {};
    const isAddressed =
      node === this.nodeId + this.suffix || (node === this.nodeId && (!needsCluster || clusterHeader in headers));
    return isAddressed ? this.accept({ ...message, headers }) : undefined;
  }
}
