/**
 * The options of the direct client and of the SDK. Both their types (`types.ts`) and their validation
 * (`accepted-options.ts`) are derived from these descriptions.
 */
import {
  type Clock,
  callbackOption,
  type NodeId,
  type OptionKind,
  objectOption,
  oneOf,
  optionKind,
  optionKinds,
  orNull,
  type Random,
} from '../../../base/index.js';
import type { LocalChannel } from '../../../protocol/transport/index.js';
import { bucketLevels } from '../../../protocol/wire/index.js';
import type { TraceSource } from '../trace-source.js';

const { flag, number, text, milliseconds, bytes, textOrBytes, positiveCount } = optionKinds;

export const timeoutOptionKinds = {
  /** Timeout of the call, including all retries. Default: the client's timeout. */
  timeoutMs: orNull(milliseconds),
};

/** Options for leaderless buckets only. */
export const leaderlessOptionKinds = {
  /** The field to read or write, if the value is a map. */
  field: textOrBytes,
  /** Strict quorum: fail if fewer of the key's own replicas take part than requested. Default: the bucket's setting. */
  strict: flag,
};

export const leaderlessWriteOptionKinds = {
  /** Leaderless buckets: the causal context of an earlier response. The write replaces exactly the values that it covers. */
  context: text,
  /**
   * Leaderless buckets: the number of nodes that must have the write before it is acknowledged. Default: the bucket's
   * setting.
   */
  writeQuorum: number,
};

export const readOptionKinds = {
  /** The consistency level of the read. Default: the bucket's level. */
  consistency: orNull(oneOf(bucketLevels)),
  /**
   * The number of replicas that must respond, at level `quorum` or in a leaderless bucket. At level `quorum` the
   * default is a majority, and with fewer the result may be stale.
   */
  readQuorum: number,
  /** Level `one`: the maximum age of the data. A replica that cannot guarantee it refuses the read. */
  maxStalenessMs: milliseconds,
  /** Without a leader, fall back to `quorum` and then to `one`. Default: the bucket's mode. */
  available: orNull(flag),
};

export const versionOptionKinds = {
  /**
   * For `get`: reads the version with this revision, or rejects with NOT_FOUND if it is not retained. For `history`:
   * the newest revision to return.
   */
  revision: number,
};

export const conditionOptionKinds = { ifAbsent: orNull(flag), ifRevision: number, ifValue: bytes };

export const writeOptionKinds = {
  ...conditionOptionKinds,
  ttlMs: milliseconds,
  /**
   * Makes the write idempotent: it takes effect once, however often and by whichever client it is sent with this id.
   * The shard remembers an id for at least an hour after its last use. Without an id, the retries within one call are
   * deduplicated, but a second call is a second write. In a multi-key call the id applies to each key separately.
   */
  requestId: text,
  ...timeoutOptionKinds,
};

export const keepTtlOptionKinds = {
  /**
   * For `put`, `incr` and `append`: an existing key keeps its expiry time, or its lack of one. `ttlMs` and the bucket's
   * TTL then apply only to a new key. Needs feature level 15.
   */
  keepTtl: orNull(flag),
};

export const oldValueOptionKinds = {
  /**
   * For a write that returns the old value: if the old value is larger, the write fails with TOO_LARGE and changes
   * nothing. Default: what fits into a message.
   */
  maxOldValueBytes: number,
};

export const purgeOptionKinds = {
  /** For `delete`: also removes all versions of the key, even if the key is already deleted. */
  purge: orNull(flag),
};

export const leaseOptionKinds = {
  /** For `put`: the name of the lease to attach the key to. If the lease has ended, the write fails with LEASE_OVER. */
  lease: textOrBytes,
  /** The revision of the lease's grant, which distinguishes it from a later lease of the same name. */
  leaseRevision: number,
};

export type ScanLevel = 'linearizable' | 'one';

export const filterOptionKinds = {
  /**
   * Selects the keys that match a pattern such as `orders.*.open`, or one of several. As in NATS subjects, `*` is one
   * token between dots and a final `>` is all the rest. The nodes apply it to the stored bytes of the keys.
   */
  filter: optionKind<string | readonly string[]>(
    'a pattern such as orders.*.open, or a list of them',
    (value) => text.accepts(value) || (Array.isArray(value) && value.every(text.accepts)),
  ),
};

export const scanOptionKinds = {
  prefix: bytes,
  ...filterOptionKinds,
  gte: bytes,
  lt: bytes,
  reverse: orNull(flag),
  keysOnly: orNull(flag),
  /** The maximum number of items. Default: no limit. */
  limit: number,
  /**
   * `one` reads from any replica and may be stale. Default: each page is linearizable. Levels in between are served as
   * linearizable.
   */
  consistency: readOptionKinds.consistency as OptionKind<ScanLevel>,
  /** Without a leader, continue at level `one`. Default: the bucket's mode. */
  available: readOptionKinds.available,
  /** Called with the level at the start, and again if the scan falls back to `one`. Items after that may be stale. */
  onLevel: callbackOption<(level: ScanLevel) => void>(),
  /** Reads all pages as of one moment between the call and the first item. Fails with SNAPSHOT_LOST if it cannot. */
  snapshot: orNull(flag),
  /** Timeout for the first page. */
  timeoutMs: timeoutOptionKinds.timeoutMs,
  /** Timeout from one page to the next. Default: `timeoutMs`. */
  stallTimeoutMs: timeoutOptionKinds.timeoutMs,
  /** Reports each item's expiry time. Older nodes do not include it in a page, which costs one extra read per key. */
  withExpiry: orNull(flag),
  /**
   * Includes expired keys that their shard has not removed yet, which takes about a second. `expiresAtMs` identifies
   * them. Older nodes omit them. Direct client only.
   */
  withOver: orNull(flag),
};

export const findOptionKinds = {
  /** The continuation token that `onMore` received. */
  after: text,
  /** Called with the value for `after` when there are more items than `limit`. */
  onMore: callbackOption<(after: string) => void>(),
  /** Returns a key once for each of its matching values. Needs feature level 8. Direct client only. */
  everyPlace: flag,
};

export const callOptionKinds = {
  /** The default timeout of an operation, including all retries. */
  timeoutMs: timeoutOptionKinds.timeoutMs,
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
