/** What the methods of a bucket return. */
import type { GetResult, HistoryResult, KeptVersion, MembersResult, PutResult, ScanItem } from '../direct/index.js';

/** What is stored under a key, and how it was read. */
export type Entry<Value, Key = string> = Omit<GetResult, 'value' | 'siblings'> & {
  readonly key: Key;
  readonly value: Value;
  /** Of a leaderless bucket: all values, where several stand side by side. A `put` with the entry's `context` replaces them all. */
  readonly siblings?: readonly Value[];
};

/** What was done to a key. */
export type Version<Value> = Omit<KeptVersion, 'value'> & {
  /** undefined where the key went. */
  readonly value: Value | undefined;
};

/** What is kept of a key, the newest last. */
export type History<Value> = Omit<HistoryResult, 'versions' | 'more'> & {
  readonly versions: readonly Version<Value>[];
};

/** Of a set in a leaderless bucket, in the order of their bytes; or all values that stand side by side. */
export type Members<Member> = Omit<MembersResult, 'members'> & { readonly members: readonly Member[] };

export type ListedEntry<Value, Key = string> = Omit<ScanItem, 'key' | 'value' | 'siblings' | 'memberExpiries'> & {
  readonly key: Key;
  readonly value: Value;
  /** Of a leaderless bucket: all values, where several stand side by side. */
  readonly siblings?: readonly Value[];
};

/** What a write left. */
export type Changed<Value, Key = string> = PutResult & { readonly key: Key; readonly value: Value };
