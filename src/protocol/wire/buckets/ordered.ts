/** Reads of an ordered bucket in the order of its revisions. They travel in the change feed between nodes (`changes.ts`). */
import type { NodeId } from '../../../base/index.js';
import { decodeRestoredKey } from '../backups.js';
import { KeyChange } from '../key-change.js';
import type { Mark, Version } from './versions.js';

const minMarkerTtlMs = 60_000;
const maxMarkerTtlMs = 3_600_000;

/**
 * How long transient and hidden markers stay in a bucket without `markerTtlMs`. A watcher may be away for that long
 * without a reset. It follows the bucket's TTL, so that markers do not far outnumber the values.
 */
export const defaultMarkerTtlMs = (ttlMs: number): number =>
  Math.min(Math.max(ttlMs || maxMarkerTtlMs, minMarkerTtlMs), maxMarkerTtlMs);

/** The totals of an ordered bucket. Hidden markers are not counted. */
export type BucketHead = {
  /** The newest revision, and the log time at which it was written. */
  readonly revision: number;
  readonly writtenAtMs: number;
  /** The numbers of retained values and markers, and of their keys. */
  readonly versions: number;
  readonly keys: number;
  /** The size of the key and the value, summed over all versions. */
  readonly bytes: number;
  /** The highest revision of a marker that was dropped while it was the newest version of its key. */
  readonly droppedUpTo: number;
  /** The shard's revision of the last such drop. */
  readonly droppedAt: number;
  /** When a value was last removed without a marker: the shard's revision of that change, and the bucket's before it. */
  readonly vanishedAt: number;
  readonly vanishedAfter: number;
  /** The last revision that was copied from another store; 0 if none was. Above it, the bucket has its own writes. */
  readonly replayedUpTo: number;
  /** The shard's revision of the last trim that dropped a version. */
  readonly trimmedAt: number;
};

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
export type HistoryClaim = { readonly shardRevision: number; readonly failoverNumber: number };

export const noHistoryClaim: HistoryClaim = { shardRevision: 0, failoverNumber: 0 };

/** The claim is that of the page from which the reader has `after`. */
export type VersionQuery = HistoryClaim & {
  /** The reader has everything up to this revision. */
  readonly after: number;
  /**
   * Up to this revision, only versions that the history retains are returned. Later ones may include superseded versions
   * that the leader still has in memory.
   */
  readonly retainedUpTo: number;
  /** Up to `retainedUpTo`, only the newest version of each key is returned. */
  readonly isNewestOnly: boolean;
  readonly withoutValues: boolean;
  /** 0 requests only the head. */
  readonly maxCount: number;
  /**
   * A unique name for a listing that reads the bucket, including its head, as it was at the listing's first page. That
   * query has a `retainedUpTo` above the newest revision, and `maxCount` 0 releases the pin. A leader that does not have
   * the pin reads the current state. Empty or absent: no pin.
   */
  readonly pin?: string;
  /** Not sent. The node that has the pin, which is asked even if it has lost the leadership. */
  readonly pinnedAt?: NodeId | undefined;
};

export type OrderedKeyVersion = Version & {
  /** Without the bucket's prefix. */
  readonly key: Buffer;
  readonly mark: Mark;
  /** The size of the value, even if it was left out. */
  readonly valueBytes: number;
  /** 0 and false for a superseded version. */
  readonly expiresAtMs: number;
  readonly isLeased: boolean;
  /** The key's record has a newer version. Always false for a version from memory. */
  readonly isSuperseded: boolean;
};

/** Whether the value was left out: on request, or because it exceeds the `max_payload` of the leader's nats-server. */
export const isValueOmitted = ({ value, valueBytes }: OrderedKeyVersion): boolean => value.length < valueBytes;

/** The claim is as of the start of the read. */
export type VersionPage = HistoryClaim & {
  /** In ascending order. */
  readonly versions: readonly OrderedKeyVersion[];
  /** The page covers the revisions up to this one. The reader has caught up if that is the head's revision. */
  readonly upTo: number;
  /** The bucket's newest revision at the start of the read. */
  readonly firstHead: number;
  /** As of the end of the read. */
  readonly head: BucketHead;
  /** The page has every version that was written in its range, so `head.droppedUpTo` does not affect it. */
  readonly isComplete: boolean;
  /** The query's claim or revision belongs to another history. The page has no versions. */
  readonly isDiverged: boolean;
  /** The leader's wall clock. */
  readonly wallMs: number;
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
