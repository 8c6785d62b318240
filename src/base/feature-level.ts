/**
 * The feature gate, which is what makes a rolling upgrade possible. A cluster's feature level determines which records,
 * commands and messages its nodes may write: only those that every node can read (docs/internals/data-format.md). Old
 * and new versions can therefore run side by side, and the level rises only when all nodes support it. The cluster map
 * holds the level in force. Each log entry names the level whose rules apply to it.
 *
 * Invariants:
 * 1. Code asks `supports` for a feature by name. Only this file compares a level with the number of a feature.
 * 2. The rows of a released level never change, since stored data and released nodes depend on them.
 * 3. Everything that is new since the last release belongs to `newestFeatureLevel`.
 */

/** The rules of the first release. A map or a log entry that names no level has this one. */
export const firstFeatureLevel = 1;
/** The level of the previous release. A cluster with older data serves no client until it has risen to this one. */
export const lowestServedLevel = 18;
/** The highest level that this version supports. */
export const newestFeatureLevel = 19;
/**
 * The environment variable that lowers the highest level a kvd supports. Released versions ignore it, whereas they
 * refuse an unknown flag or `KVD_` variable.
 */
export const maxLevelVariable = 'RINGRAFT_MAX_LEVEL';

/** The level that introduces each feature. */
export const featureLevels = {
  /** Each log entry, and the stored record of a shard's applied position, names its feature level. */
  levelInRecords: 2,
  valueChecksums: 2,
  /** The outcomes of requests are stored on disk, and are discarded only by age. */
  durableOutcomes: 2,
  /** Removed buckets are remembered as ranges of ids. */
  bucketIdRanges: 3,
  /** A write can return the value that it replaced or removed. */
  oldValues: 4,
  leaderlessBuckets: 5,
  /** Replicas are compared by digests. */
  digests: 5,
  /** A key that is deleted or expires takes a revision and leaves a record. */
  removalRecords: 6,
  watches: 6,
  /** A bucket can keep older versions of its values, and a key can be purged. */
  history: 6,
  announcements: 6,
  indexes: 7,
  leases: 7,
  transactions: 7,
  uniqueIndexes: 8,
  mirrors: 9,
  backups: 10,
  bucketRenames: 10,
  incrementalBackups: 11,
  /** Two sites can write one leaderless bucket. */
  sharedBuckets: 12,
  splits: 13,
  /** Nodes name hosts and regions, and leaders can be kept in regions. */
  hostsAndRegions: 13,
  replicationChanges: 13,
  /** A bucket can have a quota and evict keys. */
  caches: 13,
  /** Nodes report their load and their busiest keys. */
  loadReports: 13,
  leadersByLoad: 13,
  valueFiles: 14,
  /** A transaction can limit the size that the values it reads have in JSON. */
  jsonLimits: 15,
  /** A subject can name the buckets of a transaction, and they are stored with the outcome of its request id. */
  scopedTransactions: 15,
  /** The history of the cluster map keeps the ids of admin commands. */
  orderIds: 15,
  /** A full bucket with history accepts a write that does not increase the size of the key with its versions. */
  exactQuotas: 15,
  /** A shard records that a write with a request id was too large for its bucket. */
  recordedRefusals: 15,
  /** The outcome of a request id is stored with the kind of its write, and a write of another kind is refused under that id. */
  requestKinds: 15,
  /** The record of a leased key names its bucket and key, and older records are migrated. */
  leaseRecords: 15,
  /**
   * The leases of a replaced bucket remain until they end. Until then, their locks cannot be acquired in the bucket
   * that took over its name.
   */
  orphanedLeases: 15,
  /** The cluster and its buckets have identities, and each shard keeps a failover log. */
  lineage: 15,
  /** Leaderless counters can have a TTL. */
  counterExpiry: 15,
  /** A write to a leaderless map evicts tombstones whose space it needs. */
  tombstoneEviction: 15,
  /** One write can change many members of a leaderless set, or many fields of a map. */
  edits: 15,
  /** A public request can name the node that executes it, and other nodes relay it there. */
  namedRequests: 15,
  /** A cluster that has lost a majority can be recovered by force, and its map has a generation. */
  forcedRecovery: 15,
  /** One change of the cluster map can replace many buckets with empty ones. */
  bucketRenewals: 15,
  /** The system shard records the last good backup. */
  lastBackup: 15,
  /**
   * Envelopes carry log marks (counters of synced log batches), which reveal a node that runs on an older copy of its
   * disk.
   */
  logMarks: 15,
  /** One query of an index can name many entries. */
  entryQueries: 15,
  /**
   * A write names the unique indexes that it was checked against, and may not give a key more list elements than such
   * an index holds per key.
   */
  checkedIndexes: 15,
  /** The ordered index has the size of each value, and the revision and expiry time of a large one. */
  valueHeads: 15,
  /** An empty replica writes a snapshot into its engine while it arrives, under an intent record of its own kind. */
  snapshotPreloads: 15,
  /**
   * The header of a leaderless object records until when its key is visible. For a read that returns no value, other
   * nodes send large objects without their values.
   */
  objectHeads: 15,
  /** A leader and one follower confirm reads by a term check, and the follower may serve them. */
  termChecks: 15,
  /** A bucket's name may have capitals, and may begin with `-` or `_`. */
  wideBucketNames: 15,
  /** A leader lists all removals that it retains, for a JetStream consumer that resumes. */
  retainedRemovals: 15,
  /** A scan can read a snapshot of all shards. */
  snapshotScans: 15,
  /** A bucket may have a description and metadata. */
  bucketLabels: 15,
  /** A bucket may have one position on the ring, and one sequence of revisions. */
  orderedBuckets: 15,
  /** A value may have more than 900,000 bytes, and leaderless replicas send an oversized message in parts. */
  largeValues: 15,
  /** Imports and restores write a page of keys with one command. */
  keyPages: 15,
  /** A scan can bypass the cache. */
  bulkScans: 15,
  /** Leaderless buckets are split with their shards. */
  leaderlessSplits: 15,
  /** A write can keep the expiry time of its key. */
  keptTtls: 15,
  /** Scans and watches can have a filter with wildcards. */
  wildcardFilters: 15,
  /** A shard can be split while a Raft bucket is a mirror, whose progress records then name the shards that they know. */
  mirrorSplits: 15,
  /** The cluster map may be larger than a NATS message, and its changes are then announced in parts. */
  largeMaps: 15,
  /** The subjects between nodes contain the cluster id, and founding nodes agree on that id before they start. */
  scopedSubjects: 16,
  /** A shard checks the epoch and the order of the JetStream receiver's writes. */
  writeStamps: 16,
  /** The cluster map can name one node that leads every data shard, and its successor. */
  packedLeaders: 16,
  /** Nodes may leave requests to a single receiver. */
  receivers: 16,
  /** A shard keeps a client's calls on one key in order, by key fences, predecessors and logged reads. */
  callOrder: 16,
  /** The stored outcome of a transaction has a digest of the operations and keys that it belongs to. */
  branchDigests: 16,
  /** A leader keeps an ordered bucket as it was when a JetStream listing began. */
  pinnedListings: 16,
  /** A version in an ordered bucket records that a create wrote it, or the TTL of its purge. */
  versionTraits: 16,
  /** A bucket notes that a JetStream client has declared all its settings, and the manager checks the origin of a moved one. */
  declaredBuckets: 16,
  /** The map lists the former replicas of a moved shard, and leaderless quorums must hold among them too. */
  jointQuorums: 17,
  /** A request of the NATS API can name its client's session. */
  applicationSessions: 17,
  /** A stopping node serves until the passes that it has offered are out of use. */
  passGrace: 17,
  /** Raft envelopes tell a stalled disk from a slow one. */
  stalledDisks: 17,
  /** A node at the end of a broken NATS route gives up its leaderships. An older node would hand them back. */
  cutOffLeaders: 17,
  /** Keepalives may be further apart than the vote hold. A quiescent follower of an older release would then vote too soon. */
  sparseKeepalives: 17,
  /** Messages between nodes name their sender's start, so that those from before a rollback are ignored. */
  startIds: 18,
  /** A session is parked without its older outcomes, which stay on disk in pages. */
  outcomePages: 18,
  /** A split begins a new epoch of parked sessions, and the child gets the older ones while it serves. */
  sessionEpochs: 18,
  /** An application's session can remember the outcome of a transaction. */
  transactionSessions: 18,
  /** The request id of a transaction over several buckets has a record that outlasts its first bucket. */
  requestAnchors: 18,
  /** The manager checks the existing values of a unique index, and the map names the check that is due. */
  uniqueChecks: 18,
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
  /** An index has entries for all elements of a list. An older release would leave those beyond the 256th behind. */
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

/** The level that introduces the feature, for a message or a new map. To make a decision, use `supports`. */
export const levelFor = (feature: Feature): number => featureLevels[feature];
