/**
 * The interface of a traffic-shaping back end: unprivileged TCP proxies, or network namespaces. A link's shape is the
 * combined effect of all its faults.
 */
import type { LinkShape } from './shaping.js';
import type { Link, LinkFault } from './types.js';

export type ShapedLinkState = Link & { readonly shape: LinkShape };

export type LinkBackEnd = {
  readonly links: readonly Link[];
  /** Throws BAD_REQUEST with the reason if the back end does not support one of the effects. */
  checkSupported(effects: LinkFault['effects']): Promise<void>;
  /** Resolves once every link behaves as `shapes` specifies. `shapes` covers all links. */
  apply(shapes: readonly ShapedLinkState[]): Promise<void>;
  /** Resets the connections on any of these links, and returns their number. */
  reset(links: readonly Link[]): Promise<number>;
  close(): Promise<void>;
};
