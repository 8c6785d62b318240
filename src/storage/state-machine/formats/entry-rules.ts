/**
 * The rules that a stored log entry or record may predate. An entry names its format, which is the feature level at
 * which its leader proposed it, and a shard has the highest format of the entries that it has applied. Only an election
 * decides which entries at the end of a log count, so no start can convert them. A replica applies each one under the
 * rules of its format instead (docs/internals/data-format.md).
 *
 * Invariants:
 * 1. A row never changes. Under another rule, replaying an entry could fail a write that was acknowledged.
 * 2. Every new entry follows all of these rules. A rule that a serving cluster may still lack is a feature of
 *    `base/feature-level.ts`.
 */

/** The format that introduced each rule. Each comment says what happens in a lower format. */
const entryRules = {
  /** The record of the applied position names no format, and stands for format 1. */
  levelInRecords: 2,
  /** A value is stored without a checksum. */
  valueChecksums: 2,
  /** The outcome of a request id is kept in a session, and the shard forgets the sessions beyond its limit. */
  durableOutcomes: 2,
  /** The record of dropped buckets lists every id, not ranges. */
  bucketIdRanges: 3,
  /** A removal leaves no record, and an expiry takes no revision. */
  removalRecords: 6,
  /** A barrier records no backup cut, and dropping the history of a removed key leaves no record. */
  incrementalBackups: 11,
  /** A transaction's limit on the size of its results in JSON is ignored. */
  jsonLimits: 15,
  /** Every write to a key with history counts as growth, which a full bucket refuses. */
  exactQuotas: 15,
  /** The outcome of a request id is stored without the kind of its write, so it answers a write of any kind. */
  requestKinds: 15,
  /** The record of a leased key is stored under its revision alone, until it is migrated (`format-14-leases.ts`). */
  leaseRecords: 15,
  /** A write counts as checked against all unique indexes or none, and its lists may have any length. */
  checkedIndexes: 15,
  /** An entry of the ordered index says nothing about the value. */
  valueHeads: 15,
  /** A leaderless object does not record until when its key is visible. */
  objectHeads: 15,
  /** The shard has no key fences to load. */
  callOrder: 16,
  /** The outcome of a transaction is stored without a digest of its operations and keys. */
  branchDigests: 16,
  /** A version in an ordered bucket records neither that a create wrote it nor the TTL of its purge. */
  versionTraits: 16,
  /** A session is parked in one record with all its outcomes, which stays on disk when the session returns. */
  outcomePages: 18,
  /** A split copies all parked sessions to the child before it is applied. */
  sessionEpochs: 18,
  /** A transaction step is not refused merely because the bucket of its primary key was dropped. */
  requestAnchors: 18,
} as const;

export type EntryRule = keyof typeof entryRules;

/** Whether an entry or a shard of this format follows the rule. An entry that names no format has 0, and follows none. */
export const followsRule = (format: number, rule: EntryRule): boolean => format >= entryRules[rule];

/** The format that introduced the rule. To make a decision, use `followsRule`. */
export const formatFor = (rule: EntryRule): number => entryRules[rule];
