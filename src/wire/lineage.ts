/** Lineage as it appears on the wire: why a watch is reset, and how a watcher asks for tokens that name their history (docs/api.md). */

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
