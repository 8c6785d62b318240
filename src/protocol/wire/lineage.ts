/** Lineage as it appears on the wire: why a watch is reset, how a watcher asks for tokens that name their history, and identities (docs/api.md). */

/**
 * `expired`: the token is of this history, but too old. `replaced`: this cluster removed the token's bucket. `diverged`: the token is of
 * another cluster or history, or the opposite cannot be proven.
 */
export const resetReasons = ['expired', 'replaced', 'diverged'] as const;
export type ResetReason = (typeof resetReasons)[number];

/** undefined: the node gave no reason. A reason of a later version proves nothing here, so it counts as `diverged`. */
export function resetReasonOf(word: unknown): ResetReason | undefined {
  if (typeof word !== 'string' || word === '') return undefined;
  return resetReasons.find((reason) => reason === word) ?? 'diverged';
}

/** Means the same as the field `lineage`, in every form of request. Release 0.2 ignores it, whereas it refuses an unknown field or `Kv-` header. */
export const lineageHeader = 'Ringraft-Lineage';

/** A value of that header. Like `true`, and the node responds only once every shard has judged the token. */
export const strictLineage = 'strict';

/** Of a token in a header. All headers have 8192 bytes at most, and the others of a request need some. */
export const maxTokenInHeader = 7592;

/** The identities in the cluster map. Each is 64 random bits, as 16 hexadecimal digits. */
export type MapLineage = {
  readonly cluster: string;
  /** By the id of each bucket. */
  readonly buckets: Readonly<Record<number, string>>;
  /** Of the buckets that were removed last, the oldest first. */
  readonly removed: readonly string[];
};

/** A token of a bucket that was removed before these counts as `diverged`. */
export const maxRemovedIdentities = 256;
