/**
 * The options of the direct client and of the application client. Their types (`types.ts`) and their checks (`options-taken.ts`) both come from
 * these descriptions.
 */
import {
  anObject,
  type Clock,
  callback,
  type NodeId,
  type OptionKind,
  oneOf,
  optionKinds,
  orNull,
  type Random,
} from '../../base/index.js';
import type { LocalChannel } from '../../protocol/transport/index.js';
import { bucketLevels } from '../../protocol/wire/index.js';
import type { TraceSource } from './trace-source.js';

const { flag, number, text, milliseconds, bytes, textOrBytes, positiveCount } = optionKinds;

export const timed = {
  /** For the call with all its retries. Default: that of the client. */
  timeoutMs: orNull(milliseconds),
};

/** Of leaderless buckets alone. */
export const leaderless = {
  /** The field of a map. */
  field: textOrBytes,
  /** Whether it is an error when fewer of the key's own replicas take part than were asked for. Default: as the bucket says. */
  strict: flag,
};

export const leaderlessWrites = {
  /** Leaderless buckets: the causal context of an earlier response. The write replaces exactly the values that it covers. */
  context: text,
  /** Leaderless buckets: nodes that must have the write before it is acknowledged. Default: as the bucket says. */
  writeQuorum: number,
};

export const reading = {
  /** Default: that of the bucket. */
  consistency: orNull(oneOf(bucketLevels)),
  /** Level `quorum`: replicas that must answer; default: a majority. Fewer prove nothing. Leaderless buckets: nodes that answer. */
  readQuorum: number,
  /** Level `one`: the maximum age of the data. A replica that cannot promise it does not answer. */
  maxStalenessMs: milliseconds,
  /** Without a leader, fall back to `quorum` and then to `one`. Default: the bucket's mode. */
  available: orNull(flag),
};

export const versions = {
  /** Of `get`: the value that the write of this revision left; NOT_FOUND where it is not kept. Of `history`: no version is newer. */
  revision: number,
};

export const conditions = { ifAbsent: orNull(flag), ifRevision: number, ifValue: bytes };

export const writing = {
  ...conditions,
  ttlMs: milliseconds,
  /**
   * Makes the write idempotent: it takes effect once however often, and by whichever client, it is sent with this id. The shard remembers an id
   * for at least an hour after its last use. Without one, the retries of one call are protected, and a second call is a second write. Of several
   * keys each is a write of its own.
   */
  requestId: text,
  ...timed,
};

export const oldValues = {
  /** Of a write that returns the old value: if that is larger, nothing happens and the error is TOO_LARGE. Default: what a message carries. */
  maxOldValueBytes: number,
};

export const purging = {
  /** Of `delete`: removes all versions of the key too, also of a key that was deleted before. */
  purge: orNull(flag),
};

export const leases = {
  /** Of `put`: the name of the lease to attach the key to. If the lease has ended, nothing is written and the error is LEASE_OVER. */
  lease: textOrBytes,
  /** The revision of the lease's grant, which tells it from a later lease of the same name. */
  leaseRevision: number,
};

type ScanLevel = 'linearizable' | 'one';

export const scanning = {
  prefix: bytes,
  gte: bytes,
  lt: bytes,
  reverse: orNull(flag),
  keysOnly: orNull(flag),
  /** Default: no limit. */
  limit: number,
  /** `one`: from any replicas, possibly stale. Default: linearizable page by page. Levels between the two are served as linearizable. */
  consistency: reading.consistency as OptionKind<ScanLevel>,
  /** Without a leader, go on at level `one`. Default: the bucket's mode. */
  available: reading.available,
  /** Called with the level at the beginning, and again if it falls: from there on items are possibly stale. */
  onLevel: callback<(level: ScanLevel) => void>(),
  /** For the first page. */
  timeoutMs: timed.timeoutMs,
  /** From one page to the next. Default: `timeoutMs`. */
  stallTimeoutMs: timed.timeoutMs,
  /** Every item says when it expires. Nodes of earlier versions do not tell it with a page, and are asked for each key. */
  withExpiry: orNull(flag),
  /**
   * Includes expired keys that their shard has not removed yet, which takes about a second; `expiresAtMs` shows them. Nodes of earlier versions
   * leave them out. Of the direct client alone.
   */
  withOver: orNull(flag),
};

export const finding = {
  /** Continues where `onMore` said. */
  after: text,
  /** Called with the value for `after` when there are more items than `limit`. */
  onMore: callback<(after: string) => void>(),
  /** A key that has several of the values comes once for each. Feature level 8. Of the direct client alone. */
  everyPlace: flag,
};

export const calling = {
  /** Default for operations, with all their retries. */
  timeoutMs: timed.timeoutMs,
  /** Operations in flight beyond which new ones wait in the client. */
  maxInFlight: orNull(positiveCount),
  /** Called for each operation: the `traceparent` of the caller's trace, if there is one. */
  traceparent: orNull(callback<TraceSource | undefined>()),
};

export const connecting = {
  clock: orNull(anObject<Clock>()),
  random: orNull(anObject<Random>()),
  /** Whether `close` closes the bus too. */
  ownsBus: orNull(flag),
  /**
   * The node of this very process: its shards are reached without NATS. The caller must then not change the bytes of keys and values, neither
   * those it passes nor those it gets.
   */
  door: orNull(anObject<LocalChannel | undefined>()),
  /** Leaderless buckets: only this node is asked. At level `one` it answers from its own replica, if it has one. */
  node: orNull(text as OptionKind<NodeId | undefined>),
};
