/**
 * Lineage on the wire (docs/client-authors.md): the reasons for a watch reset, the header that requests resume
 * tokens which name their history, and the identities of clusters and buckets.
 */

/**
 * `expired`: the resume token is from this history, but too old. `replaced`: this cluster removed the token's bucket.
 * `diverged`: the token is from another cluster or history, or the node cannot prove otherwise.
 */
const resetReasons = ['expired', 'replaced', 'diverged'] as const;
export type ResetReason = (typeof resetReasons)[number];

/**
 * Returns undefined if the node gave no reason. An unknown reason from a later version proves nothing, so it counts as
 * `diverged`.
 */
export function resetReasonOf(reasonName: unknown): ResetReason | undefined {
  if (typeof reasonName !== 'string' || reasonName === '') return undefined;
  return resetReasons.find((reason) => reason === reasonName) ?? 'diverged';
}

/** Equivalent to the field `lineage`, in every request format. */
export const lineageHeader = 'Ringraft-Lineage';

/**
 * A value of `lineageHeader`. It acts like `true`, and the node responds only after every shard has validated the
 * token.
 */
export const strictLineage = 'strict';

/**
 * The maximum length of a resume token in a header. All headers together are limited to 8192 bytes, and the other
 * headers need some of them.
 */
export const maxHeaderTokenLength = 7592;

/** The identities in the cluster map. Each is 64 random bits, as 16 hexadecimal digits. */
export type MapLineage = {
  readonly cluster: string;
  /** The identity of each bucket, by bucket id. */
  readonly buckets: Readonly<Record<number, string>>;
  /** The identities of the most recently removed buckets, oldest first. */
  readonly removed: readonly string[];
};

/**
 * The number of removed buckets whose identities are kept. A token of a bucket that was removed earlier counts as
 * `diverged`.
 */
export const maxRemovedIdentities = 256;
