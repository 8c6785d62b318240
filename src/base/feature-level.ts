/**
 * The feature gate, which is what makes a rolling upgrade possible. A cluster's feature level determines which records,
 * commands and messages its nodes may write: only those that every node can read (docs/internals/data-format.md). This
 * version and the previous release can therefore run side by side, and the level rises only when all nodes support it.
 * The cluster map holds the level in force. Each log entry names the level whose rules apply to it.
 *
 * Invariants:
 * 1. Code asks `supports` for a feature by name. Only this file compares a level with the number of a feature.
 * 2. Everything that is new since the last release belongs to `newestFeatureLevel`.
 * 3. What every served level has is no feature. Stored data may lack it: see `entry-rules.ts` and `map-formats.ts`.
 */

/** The level of a stored map or data directory that names none. */
export const firstFeatureLevel = 1;
/** The level of the previous release. A cluster with older data serves no client until it has risen to this one. */
export const lowestServedLevel = 18;
/** The highest level that this version supports. */
export const newestFeatureLevel = 19;

/** The level that introduces each feature. */
export const featureLevels = {
  /** A read-modify-write keeps the key's lease and its own TTL, and a stored value records whether its TTL is its own. */
  keptLifetimes: 19,
  /** Nodes gossip the id of their machine, and the manager gives the nodes of one machine the same host. */
  detectedHosts: 19,
  /** The record of a request id names its key, and that of a transaction the key prefix that a retry's subject must allow. */
  outcomeOwners: 19,
  /** A write to an expired key needs a uniqueness check even if it has the key's former values. */
  expiredUniqueValues: 19,
  /** A key's oldest version records that earlier ones were dropped for their size. */
  historyGaps: 19,
  /** An index has entries for all elements of a list. Release 0.6 would leave those beyond the 256th behind. */
  wholeLists: 19,
  /** A write needs a uniqueness check if it changes only the last digits of a large integer. */
  exactUniqueIntegers: 19,
  /** Direct clients report their scans and failed calls, for the nodes' metrics. */
  callReports: 19,
} as const;

export type Feature = keyof typeof featureLevels;

/** Whether a cluster, a shard or a data directory at `level` may use the feature. */
export const supports = (level: number, feature: Feature): boolean => level >= featureLevels[feature];

/** Whether a cluster at `level` serves clients. */
export const isServedLevel = (level: number): boolean => level >= lowestServedLevel;

/** The level that introduces the feature, for a message. To make a decision, use `supports`. */
export const levelFor = (feature: Feature): number => featureLevels[feature];
