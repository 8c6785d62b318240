/** The JSON messages with which the console describes buckets, keys and values to its pages. */

export type BucketSummary = {
  readonly name: string;
  readonly mode: 'consistent' | 'available' | 'leaderless';
  /** The merge kind of a leaderless bucket. Null for other buckets. */
  readonly merge: 'siblings' | 'newest' | 'counter' | 'set' | 'flag' | 'map' | null;
  /** The default TTL for values written without one. 0 means no expiry. */
  readonly ttlMs: number;
  /** The number of versions retained per key. */
  readonly history: number;
  readonly indexes: readonly string[];
};

export type KeyRow = {
  /** The key's bytes in base64url, for use in URLs. */
  readonly id: string;
  /** The display name, which the user also types to confirm a deletion. */
  readonly name: string;
  /** 0 in a leaderless bucket, which has no revisions. */
  readonly revision: number;
  /** Null if the key has no TTL. */
  readonly expiresAtMs: number | null;
  readonly bytes: number;
  /** The start of the value, on one line. */
  readonly preview: string;
  /** The number of siblings, or 1 for a single value. */
  readonly values: number;
};

export type KeyPage = {
  readonly rows: readonly KeyRow[];
  /** Whether more keys follow the last row. */
  readonly more: boolean;
};

export type ShownValue = {
  readonly type: 'text' | 'json' | 'bytes';
  /** The text itself, or base64 if `type` is `bytes`. */
  readonly data: string;
  readonly bytes: number;
  /** Whether `data` is truncated. */
  readonly isCut: boolean;
};

export type KeyValue = KeyRow & {
  readonly shown: readonly ShownValue[];
  /**
   * The causal context of a read from a leaderless bucket. A write with this context replaces the values that were
   * read.
   */
  readonly context: string | null;
};

/** One entry in the history of a key. */
export type KeyVersion = Pick<KeyRow, 'revision' | 'bytes' | 'preview'> & {
  readonly op: 'put' | 'del' | 'expire';
  /** Null if unknown. */
  readonly writtenAtMs: number | null;
};

/** `row` is the key's new state, or null if the key was deleted. */
export type KeyChange = { readonly id: string; readonly row: KeyRow | null };

export type KeyChanges = {
  readonly changes: readonly KeyChange[];
  /** Whether all existing keys have been sent. Later messages carry live changes. */
  readonly isCaughtUp: boolean;
  /** Whether the watch has restarted and sends all keys again. The page must discard what it received before. */
  readonly isReset: boolean;
};
