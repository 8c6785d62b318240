/**
 * The options of scans, index queries and connections in the direct client. Both their types (`types.ts`) and their
 * validation (`accepted-options.ts`) are derived from these descriptions.
 */

import {
  type Clock,
  callbackOption,
  type NodeId,
  type OptionKind,
  objectOption,
  optionKind,
  optionKinds,
  orNull,
  type Random,
  restricting,
} from '../../../base/index.js';
import type { LocalChannel } from '../../transport/index.js';
import type { TraceSource } from '../trace-source.js';
import { clientOptionKinds } from './request-option-kinds.js';

const { flag, number, text, bytes, positiveCount } = optionKinds;

type ScanLevel = 'linearizable' | 'one';

export const filterOptionKinds = {
  /**
   * Selects the keys that match a pattern such as `orders.*.open`, or one of several. As in NATS subjects, `*` is one
   * token between dots and a final `>` is all the rest. The nodes apply it to the stored bytes of the keys.
   */
  filter: restricting(
    optionKind<string | readonly string[]>(
      'a pattern such as orders.*.open, or a list of them',
      (value) => text.accepts(value) || (Array.isArray(value) && value.every(text.accepts)),
    ),
    'all keys',
  ),
};

export const scanOptionKinds = {
  prefix: restricting(bytes, 'all keys'),
  ...filterOptionKinds,
  gte: restricting(bytes, 'no bound'),
  lt: restricting(bytes, 'no bound'),
  reverse: orNull(flag),
  keysOnly: orNull(flag),
  /** The maximum number of items. Default: no limit. */
  limit: number,
  /**
   * `one` reads from any replica and may be stale. Default: each page is linearizable. Levels in between are served as
   * linearizable.
   */
  consistency: clientOptionKinds.consistency as OptionKind<ScanLevel>,
  /** Without a leader, continue at level `one`. Default: the bucket's mode. */
  available: clientOptionKinds.available,
  /** Called with the level at the start, and again if the scan falls back to `one`. Items after that may be stale. */
  onLevel: callbackOption<(level: ScanLevel) => void>(),
  /** Reads all pages as of one moment between the call and the first item. Fails with SNAPSHOT_LOST if it cannot. */
  snapshot: orNull(flag),
  /** Timeout for the first page. */
  timeoutMs: clientOptionKinds.timeoutMs,
  /** Timeout from one page to the next. Default: `timeoutMs`. */
  stallTimeoutMs: clientOptionKinds.timeoutMs,
  /** Reports each item's expiry time and lease. */
  withExpiry: orNull(flag),
  /**
   * Includes expired keys that their shard has not removed yet, which takes about a second. `expiresAtMs` identifies
   * them. Direct client only.
   */
  withOver: orNull(flag),
};

export const findOptionKinds = {
  /** The continuation token that `onMore` received. */
  after: text,
  /** Called with the value for `after` when there are more items than `limit`. */
  onMore: callbackOption<(after: string) => void>(),
  /** Returns a key once for each of its matching values. Direct client only. */
  everyPlace: flag,
};

export const callOptionKinds = {
  /** The default timeout of an operation, including all retries. */
  timeoutMs: clientOptionKinds.timeoutMs,
  /** The maximum number of operations in flight. Further operations wait in the client. */
  maxInFlight: orNull(positiveCount),
  /** Called for each operation: the `traceparent` of the caller's trace, if there is one. */
  traceparent: orNull(callbackOption<TraceSource | undefined>()),
};

export const connectOptionKinds = {
  clock: orNull(objectOption<Clock>()),
  random: orNull(objectOption<Random>()),
  /** Whether `close` closes the bus too. */
  ownsBus: orNull(flag),
  /**
   * The channel to a node in this process, which is reached without NATS. With it, the caller must never modify the
   * bytes of keys and values that it passes or receives.
   */
  door: orNull(objectOption<LocalChannel | undefined>()),
  /**
   * Leaderless buckets: sends all operations to this node. At level `one` it answers from its own replica, if it has
   * one.
   */
  node: orNull(text as OptionKind<NodeId | undefined>),
};
