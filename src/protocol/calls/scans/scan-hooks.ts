/**
 * Internal options of scans, finds and counts, for the NATS API and the SDK, which serve their own callers. They are
 * symbols so that they stay out of the public API.
 */
import { type NodeId, RingraftError } from '../../../base/index.js';

export const timeLeft = Symbol('time left');
export const inSnapshot = Symbol('in snapshot');
export const onPassed = Symbol('on passed');
export const withSizes = Symbol('with sizes');
export const inBulk = Symbol('in bulk');

export type ScanHooks = {
  /** Makes the items of a keys-only scan carry `valueBytes`. */
  readonly [withSizes]?: boolean;
  /**
   * For a scan that reads many keys once: it reads from two nodes at a time, and its values do not enter their caches.
   * Direct client only.
   */
  readonly [inBulk]?: boolean;
  /** With `snapshot`, a snapshot that the caller has taken and will release. Direct client only. */
  readonly [inSnapshot]?: { readonly id: string; readonly nodes: readonly NodeId[] };
  /**
   * Returns the milliseconds until the caller's deadline. At 0 or less, no further page is requested. The timeouts
   * apply to each page, so without this hook a scan continues as long as pages arrive.
   */
  readonly [timeLeft]?: () => number;
  /**
   * Called when the direct client has yielded all items up to this key or index position, which is not an item itself.
   */
  readonly [onPassed]?: (position: Buffer) => void;
};

export const scanTimeoutError = (): RingraftError =>
  new RingraftError('TIMEOUT', 'the request timed out before all keys were read; raise the timeout or read fewer keys');
