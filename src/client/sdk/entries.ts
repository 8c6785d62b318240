/** What the methods of a bucket return. */
import type {
  GetResult,
  HistoryResult,
  KeptVersion,
  MembersResult,
  PutResult,
  ScanItem,
} from '../../protocol/calls/index.js';

/** A key with its value and metadata, and how the read was served. */
export type Entry<Value, Key = string> = Omit<GetResult, 'value' | 'siblings'> & {
  readonly key: Key;
  readonly value: Value;
  /**
   * Leaderless buckets: all concurrent values, if there are several. A `put` with the entry's `context` replaces them
   * all.
   */
  readonly siblings?: readonly Value[];
};

/** One entry in the history of a key. */
export type Version<Value> = Omit<KeptVersion, 'value'> & {
  /** undefined for a deletion or an expiry. */
  readonly value: Value | undefined;
};

/** The retained versions of a key, oldest first. */
export type History<Value> = Omit<HistoryResult, 'versions' | 'more'> & {
  readonly versions: readonly Version<Value>[];
};

/** The members of a set in a leaderless bucket in byte order, or all siblings of a key. */
export type Members<Member> = Omit<MembersResult, 'members'> & { readonly members: readonly Member[] };

export type ListedEntry<Value, Key = string> = Omit<ScanItem, 'key' | 'value' | 'siblings' | 'memberExpiries'> & {
  readonly key: Key;
  readonly value: Value;
  /** Leaderless buckets: all concurrent values, if there are several. */
  readonly siblings?: readonly Value[];
};

/** The result of `update` or `getdel`: the key, the value written or removed, and the revision of the write. */
export type Changed<Value, Key = string> = PutResult & { readonly key: Key; readonly value: Value };
