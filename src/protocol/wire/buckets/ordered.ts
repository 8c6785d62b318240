/** Reads of an ordered bucket in the order of its revisions. They travel in the change feed between nodes (`changes.ts`). */
import type { NodeId } from '../../../base/index.js';
import type { BucketHead, OrderedKeyVersion, SentVersionPage, SentVersionQuery } from '../../proto/index.js';
import { decodeRestoredKey } from '../backups.js';
import { KeyChange } from '../key-change.js';

export type { BucketHead, OrderedKeyVersion };

const minMarkerTtlMs = 60_000;
const maxMarkerTtlMs = 3_600_000;

/**
 * How long transient and hidden markers stay in a bucket without `markerTtlMs`. A watcher may be away for that long
 * without a reset. It follows the bucket's TTL, so that markers do not far outnumber the values.
 */
export const defaultMarkerTtlMs = (ttlMs: number): number =>
  Math.min(Math.max(ttlMs || maxMarkerTtlMs, minMarkerTtlMs), maxMarkerTtlMs);

export const emptyBucketHead: BucketHead = {
  revision: 0,
  writtenAtMs: 0,
  versions: 0,
  keys: 0,
  bytes: 0,
  droppedUpTo: 0,
  droppedAt: 0,
  vanishedAt: 0,
  vanishedAfter: 0,
  replayedUpTo: 0,
  trimmedAt: 0,
};

/** A point in the history of the bucket's shard (`failover-log.ts`). With the number 0, only the revision is checked. */
export type HistoryClaim = Pick<SentVersionQuery, 'shardRevision' | 'failoverNumber'>;

export const noHistoryClaim: HistoryClaim = { shardRevision: 0, failoverNumber: 0 };

export type VersionQuery = SentVersionQuery & {
  /** Not sent. The node that has the pin, which is asked even if it has lost the leadership. */
  readonly pinnedAt?: NodeId | undefined;
};

/** Whether the value was left out: on request, or because it exceeds the `max_payload` of the leader's nats-server. */
export const isValueOmitted = ({ value, valueBytes }: OrderedKeyVersion): boolean => value.length < valueBytes;

export type VersionPage = SentVersionPage & {
  /** Not sent. The node that has served a query with a pin. */
  readonly node?: NodeId;
};

/** What a reader has: everything up to revision `after`, in the history that the claim names. */
export type VersionPosition = HistoryClaim & { readonly after: number };

export const positionAfter = ({ upTo: after, shardRevision, failoverNumber }: VersionPage): VersionPosition => ({
  after,
  shardRevision,
  failoverNumber,
});

/** The value of a `Replay` that carries no version is only the revision that the bucket skips to. */
const skipRevisionBytes = 6;

export function encodeRevisionSkip(revision: number): Buffer {
  const bytes = Buffer.alloc(skipRevisionBytes);
  bytes.writeUIntBE(revision, 0, skipRevisionBytes);
  return bytes;
}

/** Undefined if the value of the `Replay` is a version. */
export const decodeRevisionSkip = (value: Buffer): number | undefined =>
  value.length === skipRevisionBytes ? value.readUIntBE(0, skipRevisionBytes) : undefined;

/** The key's new value, from a well-formed `Replay`. Undefined for a marker or a skip. */
export function replayedValueOf(value: Buffer): Buffer | undefined {
  const version = decodeRevisionSkip(value) === undefined ? decodeRestoredKey(value).versions[0] : undefined;
  return version?.kind === KeyChange.Put ? version.value : undefined;
}

/** Whether a reader at this position lacks a version, or has yet to learn that a value has vanished. */
export const hasUpdates = (head: BucketHead, reader: Pick<VersionQuery, 'after' | 'shardRevision'>): boolean =>
  head.revision > reader.after || head.vanishedAt > reader.shardRevision;
