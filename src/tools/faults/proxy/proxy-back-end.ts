/**
 * The back end that shapes links with TCP proxies: one for each pair of brokers, and one between each node and each
 * port of its broker. Proxies between the same endpoints share their links, and so their faults and bandwidth.
 */
import type { Clock, Random } from '../../../base/index.js';
import type { LinkBackEnd, ShapedLinkState } from '../link-back-end.js';
import { isSameLink, isSameShape } from '../shaping.js';
import type { FaultEndpoint, Link } from '../types.js';
import { LinkProxy } from './link-proxy.js';
import { ShapedLink } from './shaped-link.js';

/** `from` connects to the proxy at `listenPort`, and the proxy connects to `to` at `targetPort`. */
export type ProxiedPair = {
  readonly from: FaultEndpoint;
  readonly to: FaultEndpoint;
  readonly listenPort: number;
  readonly targetPort: number;
};

const loopback = '127.0.0.1';

type ProxiedLink = Link & { readonly shaper: ShapedLink };
type PairState = { readonly proxy: LinkProxy; readonly links: readonly ProxiedLink[] };

class ProxyBackEnd implements LinkBackEnd {
  readonly links: readonly Link[];

  constructor(
    private readonly pairs: readonly PairState[],
    private readonly proxiedLinks: readonly ProxiedLink[],
  ) {
    this.links = this.proxiedLinks.map(({ from, to }) => ({ from, to }));
  }

  /** A proxy supports every effect. */
  async checkSupported(): Promise<void> {}

  async apply(shapes: readonly ShapedLinkState[]): Promise<void> {
    // All shapes are set first, so that no proxy dials through a half-applied partition.
    const changedLinks = this.proxiedLinks.filter((link) => setShape(link, shapes));
    for (const { proxy, links } of this.pairs)
      if (links.some((link) => changedLinks.includes(link))) proxy.onShapeChanged();
  }

  async reset(linksToReset: readonly Link[]): Promise<number> {
    const affectedPairs = this.pairs.filter(({ links }) =>
      links.some((link) => linksToReset.some((other) => isSameLink(link, other))),
    );
    return affectedPairs.reduce((sum, { proxy }) => sum + proxy.reset(), 0);
  }

  async close(): Promise<void> {
    await Promise.all(this.pairs.map(({ proxy }) => proxy.close()));
  }
}

function setShape(link: ProxiedLink, shapes: readonly ShapedLinkState[]): boolean {
  const shape = shapes.find((linkState) => isSameLink(linkState, link))?.shape;
  if (shape === undefined || isSameShape(shape, link.shaper.shape)) return false;
  link.shaper.setShape(shape);
  return true;
}

async function openPair(
  { listenPort, targetPort }: ProxiedPair,
  forward: ProxiedLink,
  backward: ProxiedLink,
  clock: Clock,
): Promise<PairState> {
  const options = { listenHost: loopback, listenPort, target: { host: loopback, port: targetPort } };
  const proxy = await LinkProxy.listen(options, { forward: forward.shaper, backward: backward.shaper }, clock);
  return { proxy, links: [forward, backward] };
}

/** Resolves once all proxies listen. If a port is in use, closes them all and rejects with UNREACHABLE. */
export async function openProxyBackEnd(
  pairs: readonly ProxiedPair[],
  clock: Clock,
  random: Random,
): Promise<LinkBackEnd> {
  const proxiedLinks = new Map<string, ProxiedLink>();
  const linkBetween = (from: FaultEndpoint, to: FaultEndpoint): ProxiedLink => {
    const link = proxiedLinks.get(`${from} ${to}`) ?? { from, to, shaper: new ShapedLink(random) };
    proxiedLinks.set(`${from} ${to}`, link);
    return link;
  };
  const openResults = await Promise.allSettled(
    pairs.map((pair) => openPair(pair, linkBetween(pair.from, pair.to), linkBetween(pair.to, pair.from), clock)),
  );
  const backEnd = new ProxyBackEnd(
    openResults.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : [])),
    [...proxiedLinks.values()],
  );
  const failedResult = openResults.find((result) => result.status === 'rejected');
  if (failedResult === undefined) return backEnd;
  await backEnd.close();
  throw failedResult.reason;
}
