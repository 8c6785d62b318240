/**
 * The back end that shapes links with TCP proxies: one for each pair of brokers, and one between each node and each
 * port of its broker. Proxies between the same endpoints share their links, and so their faults and bandwidth.
 */
import type { Clock, Random } from '../../base/index.js';
import type { LinkBackEnd, ShapedLinkState } from './link-back-end.js';
import { LinkProxy } from './link-proxy.js';
import { ShapedLink } from './shaped-link.js';
import { isSameLink, isSameShape } from './shaping.js';
import type { Endpoint, Link } from './types.js';

/** `from` connects to the proxy at `listenPort`, and the proxy connects to `to` at `targetPort`. */
export type ProxiedPair = {
  readonly from: Endpoint;
  readonly to: Endpoint;
  readonly listenPort: number;
  readonly targetPort: number;
};

const loopback = '127.0.0.1';

type Line = Link & { readonly line: ShapedLink };
type PairState = { readonly proxy: LinkProxy; readonly links: readonly Line[] };

class ProxyBackEnd implements LinkBackEnd {
  readonly links: readonly Link[];

  constructor(
    private readonly pairs: readonly PairState[],
    private readonly lines: readonly Line[],
  ) {
    this.links = this.lines.map(({ from, to }) => ({ from, to }));
  }

  /** A proxy supports every effect. */
  async check(): Promise<void> {}

  async apply(shapes: readonly ShapedLinkState[]): Promise<void> {
    // All shapes are set first, so that no proxy dials through a half-applied partition.
    const changed = this.lines.filter((link) => setShape(link, shapes));
    for (const { proxy, links } of this.pairs) if (links.some((link) => changed.includes(link))) proxy.reshape();
  }

  async reset(wanted: readonly Link[]): Promise<number> {
    const hit = this.pairs.filter(({ links }) => links.some((link) => wanted.some((other) => isSameLink(link, other))));
    return hit.reduce((sum, { proxy }) => sum + proxy.reset(), 0);
  }

  async close(): Promise<void> {
    await Promise.all(this.pairs.map(({ proxy }) => proxy.close()));
  }
}

function setShape(link: Line, shapes: readonly ShapedLinkState[]): boolean {
  const shape = shapes.find((each) => isSameLink(each, link))?.shape;
  if (shape === undefined || isSameShape(shape, link.line.shape)) return false;
  link.line.setShape(shape);
  return true;
}

async function openPair(
  { listenPort, targetPort }: ProxiedPair,
  forward: Line,
  backward: Line,
  clock: Clock,
): Promise<PairState> {
  const options = { listenHost: loopback, listenPort, target: { host: loopback, port: targetPort } };
  const proxy = await LinkProxy.listen(options, { forward: forward.line, backward: backward.line }, clock);
  return { proxy, links: [forward, backward] };
}

/** Resolves once all proxies listen. If a port is in use, closes them all and rejects with UNREACHABLE. */
export async function openProxyBackEnd(
  pairs: readonly ProxiedPair[],
  clock: Clock,
  random: Random,
): Promise<LinkBackEnd> {
  const lines = new Map<string, Line>();
  const lineOf = (from: Endpoint, to: Endpoint): Line => {
    const line = lines.get(`${from} ${to}`) ?? { from, to, line: new ShapedLink(random) };
    lines.set(`${from} ${to}`, line);
    return line;
  };
  const opened = await Promise.allSettled(
    pairs.map((pair) => openPair(pair, lineOf(pair.from, pair.to), lineOf(pair.to, pair.from), clock)),
  );
  const backEnd = new ProxyBackEnd(
    opened.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : [])),
    [...lines.values()],
  );
  const failed = opened.find((each) => each.status === 'rejected');
  if (failed === undefined) return backEnd;
  await backEnd.close();
  throw failed.reason;
}
