/** What the console tells its pages of keys and values, as JSON. */

export type BucketNews = {
  readonly name: string;
  readonly mode: 'consistent' | 'available' | 'leaderless';
  /** Of a leaderless bucket: what a key holds. */
  readonly merge: 'siblings' | 'newest' | 'counter' | 'set' | 'flag' | 'map' | null;
  /** Of values written without a time to live; 0: they stay. */
  readonly ttlMs: number;
  /** Versions of a value that are kept. */
  readonly history: number;
  readonly indexes: readonly string[];
};

export type KeyRow = {
  /** The key's bytes, in base64 for addresses. */
  readonly id: string;
  /** For people; what is typed to delete it. */
  readonly name: string;
  /** 0 in a leaderless bucket, which has none. */
  readonly revision: number;
  /** null: it has no time to live. */
  readonly expiresAtMs: number | null;
  readonly bytes: number;
  /** The beginning of the value, in a line. */
  readonly preview: string;
  /** Values that stand side by side. */
  readonly values: number;
};

export type KeyPage = {
  readonly rows: readonly KeyRow[];
  /** There are others behind the last. */
  readonly more: boolean;
};

export type ShownValue = {
  readonly type: 'text' | 'json' | 'bytes';
  /** Text as it is; of bytes base64. */
  readonly data: string;
  readonly bytes: number;
  /** There is more of it than `data` has. */
  readonly isCut: boolean;
};

export type KeyValue = KeyRow & {
  readonly shown: readonly ShownValue[];
  /** Of a leaderless bucket: what was seen. The write that has it replaces that. */
  readonly context: string | null;
};

/** What was done to a key. */
export type KeyVersion = Pick<KeyRow, 'revision' | 'bytes' | 'preview'> & {
  readonly op: 'put' | 'del' | 'expire';
  /** null: not known. */
  readonly writtenAtMs: number | null;
};

/** `row`: of a key that was written. */
export type KeyChange = { readonly id: string; readonly row: KeyRow | null };

export type KeyChanges = {
  readonly changes: readonly KeyChange[];
  /** From here on they are changes; before that they are what there was. */
  readonly isCaughtUp: boolean;
  /** All comes again: forget what was told. */
  readonly isReset: boolean;
};
