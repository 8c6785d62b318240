/** The JSON messages that describe mirrors and slow operations. */

export type MirrorSummary = {
  readonly bucket: string;
  /** Such as `orders of paris`. */
  readonly source: string;
  readonly state: 'begins' | 'copies' | 'follows' | 'fails';
  /** The replication lag, or null if the mirror has never caught up. */
  readonly behindMs: number | null;
  /** For a leaderless bucket, the lag of the other site. Null if that site has never requested changes. */
  readonly otherBehindMs: number | null;
  readonly changes: number;
  readonly node: string | null;
  readonly problem: string | null;
};

export type SlowOperationSummary = {
  readonly tookMs: number;
  readonly atMs: number;
  readonly operation: string;
  readonly bucket: string;
  /** The key, like `KeyRow.id` and `KeyRow.name`. */
  readonly id: string;
  readonly name: string;
  readonly shard: number;
  readonly node: string;
  readonly steps: readonly { readonly ms: number; readonly text: string }[];
};

/** `silent` lists the nodes that did not respond. */
export type SlowOperationList = {
  readonly operations: readonly SlowOperationSummary[];
  readonly silent: readonly string[];
};
