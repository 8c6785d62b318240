/**
 * Internal options of scans, finds and counts, for the NATS API and the SDK, which serve their own callers. They are
 * symbols so that they stay out of the public API.
 */
import { type NodeId, RingraftError } from '../../../base/index.js';

export const remainingTimeHook = Symbol('time left');
export const snapshotHook = Symbol('in snapshot');
export const onProgressHook = Symbol('on passed');
export const withSizesHook = Symbol('with sizes');
export const bulkScanHook = Symbol('in bulk');
export const withLifetimesHook = Symbol('with lifetimes');

export type ScanHooks = {
  /**
   * With `withExpiry`, makes the NATS API client report `lease` and `memberExpiries`, as the direct client does. A node of
   * release 0.2 refuses that.
   */
  readonly [withLifetimesHook]?: boolean;
  /** Makes the items of a keys-only scan carry `valueBytes`, except those from a node of release 0.2. */
  readonly [withSizesHook]?: boolean;
  /**
   * For a scan that reads many keys once: it reads from two nodes at a time, and its values do not enter their caches.
   * Direct client only.
   */
  readonly [bulkScanHook]?: boolean;
  /** With `snapshot`, a snapshot that the caller has taken and will release. Direct client only. */
  readonly [snapshotHook]?: { readonly id: string; readonly nodes: readonly NodeId[] };
  /**
   * Returns the milliseconds until the caller's deadline. At 0 or less, no further page is requested. The timeouts
   * apply to each page, so without this hook a scan continues as long as pages arrive.
   */
  readonly [remainingTimeHook]?: () => number;
  /**
   * Called when the direct client has yielded all items up to this key or index position, which is not an item itself.
   */
  readonly [onProgressHook]?: (position: Buffer) => void;
};

export const scanTimeoutError = (): RingraftError =>
  new RingraftError('TIMEOUT', 'the request timed out before all keys were read; raise the timeout or read fewer keys');
