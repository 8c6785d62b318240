/** The JSON messages with which the console describes buckets, keys and values to its pages. */
import type { JsonBytes } from '../../../base/index.js';
import type { BucketLevel } from '../../../protocol/wire/index.js';

export type BucketSummary = {
  readonly name: string;
  readonly mode: 'consistent' | 'available' | 'leaderless';
  /** The consistency level of reads that name none. */
  readonly level: BucketLevel;
  /** The merge kind of a leaderless bucket. Null for other buckets. */
  readonly merge: 'siblings' | 'newest' | 'counter' | 'set' | 'flag' | 'map' | null;
  /** The default TTL for values written without one. 0 means no expiry. */
  readonly ttlMs: number;
  /** The number of versions retained per key. */
  readonly history: number;
  readonly indexes: readonly string[];
  readonly isOrdered: boolean;
  /** The source of a mirror, such as `orders of paris`. Null for other buckets. */
  readonly source: string | null;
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
  /** In the results of an index search: the index's name and the key's values in it, such as `age: 31`. */
  readonly indexed?: string;
};

export type KeyPage = {
  readonly rows: readonly KeyRow[];
  /** Whether more keys follow the last row. */
  readonly more: boolean;
};

/** The keys that share a prefix which ends with a separator. */
export type KeyFolder = {
  readonly type: 'folder';
  /** The prefix, encoded like `KeyRow.id`. */
  readonly id: string;
  /** The part of the prefix after the parent folder. */
  readonly label: string;
  /** The number of keys, or a lower bound if `hasMore`. */
  readonly keys: number;
  readonly hasMore: boolean;
};

export type TreeEntry = KeyFolder | { readonly type: 'key'; readonly id: string; readonly label: string };

/** One page of a folder's entries, in key order. `next` is the `from` of the next page, or null at the end. */
export type TreePage = { readonly entries: readonly TreeEntry[]; readonly next: string | null };

/** One page of search results. It may be empty although more results follow. */
export type SearchResultPage = {
  readonly rows: readonly KeyRow[];
  /** The `after` of the next page, or null at the end. */
  readonly next: string | null;
  /** For a substring search: the number of keys that this request examined, and the name of the last one. */
  readonly searched?: { readonly keys: number; readonly until: string };
};

export type DisplayValue = {
  readonly type: 'text' | 'json' | 'bytes';
  /** The text itself, or base64 if `type` is `bytes`. */
  readonly data: string;
  readonly bytes: number;
  /** Whether `data` is truncated. */
  readonly isCut: boolean;
};

/** A `value` is replaced as a whole. The other kinds are CRDTs, which are changed by operations. */
export type ValueKind = 'value' | 'counter' | 'set' | 'flag' | 'map';

export const valueKindOf = (merge: BucketSummary['merge']): ValueKind =>
  merge === null || merge === 'siblings' || merge === 'newest' ? 'value' : merge;

export const missingKeyVersion = 'no-key';
export const missingFieldVersion = 'no-field';

/** What a field of a map holds. A key has the same properties. */
export type FieldState = {
  readonly name: string;
  readonly kind: ValueKind;
  /** Identifies the revision and the whole value. A write carries the version that its user has seen. */
  readonly version: string;
  /** The value or its siblings. Empty if the key or field does not exist. */
  readonly shown: readonly DisplayValue[];
  /** All members of a set. */
  readonly members: readonly JsonBytes[];
};

export type KeyState = FieldState &
  Pick<KeyRow, 'id' | 'revision' | 'expiresAtMs'> & {
    /** Whether the read may have missed a write: it had no leader or quorum, or its bucket allows stale reads. */
    readonly maybeStale: boolean;
    /** All fields of a map. */
    readonly fields: readonly FieldState[];
  };

export const missingField = (name: string, kind: ValueKind = 'value'): FieldState => ({
  name,
  kind,
  version: missingFieldVersion,
  shown: [],
  members: [],
});

export const fieldOf = ({ fields }: KeyState, name: string): FieldState =>
  fields.find((field) => field.name === name) ?? missingField(name);

export type SavedOutcome = {
  readonly type: 'saved';
  /** Whether the request had been sent before. It was applied only once. */
  readonly isRepeat: boolean;
  /** The number of nodes that have the write, if it missed its quorum. */
  readonly copies?: number | undefined;
};

/** After a conflict, this attempt has written nothing. */
export type WriteOutcome = SavedOutcome | { readonly type: 'conflict'; readonly current: KeyState };

/** One entry in the history of a key. */
export type KeyVersionRow = Pick<KeyRow, 'revision' | 'bytes' | 'preview'> & {
  readonly op: 'put' | 'del' | 'expire';
  /** Null if unknown. */
  readonly writtenAtMs: number | null;
  /** Earlier versions were dropped for their size. */
  readonly afterGap?: true;
};

/** `row` is the key's new state, or null if the key was deleted. */
export type KeyRowChange = { readonly id: string; readonly row: KeyRow | null };

export type KeyRowChanges = {
  readonly changes: readonly KeyRowChange[];
  /** Whether all existing keys have been sent. Later messages carry live changes. */
  readonly isCaughtUp: boolean;
  /** Whether the watch has restarted and sends all keys again. The page must discard what it received before. */
  readonly isReset: boolean;
};
