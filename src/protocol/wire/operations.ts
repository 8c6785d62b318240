/**
 * The operations that clients send to nodes, and the commands in the Raft log. These objects are on the hot path, so
 * each type has one shape, with all required fields always present.
 */
import { type BucketId, emptyBytes } from '../../base/index.js';
import type { WriteFlags } from './write-flags.js';

/**
 * The kinds of command in the log. Their numbers are on the wire and on disk: never change them. The less obvious ones:
 * - `Purge` removes a key with all its versions.
 * - `Evict` removes a key to keep its bucket within the quota.
 * - `Refuse` changes nothing. It records the outcome TOO_LARGE under the request id.
 * - `Trim` drops old versions of a key in an ordered bucket, and `Replay` writes one with a given revision and time.
 * - `ExpireLeased` removes a key whose lease has ended.
 * - `DropBucket` deletes the shard's data of a removed bucket.
 * - `Digest` changes nothing. The replicas are compared as of this entry.
 * - `Barrier` changes nothing. A backup captures the shard as of this entry.
 * - `UniqueFields` and `Restore`: see `unique.ts` and `backups.ts`.
 * - `PutPage` and `RestorePage`: see `key-pages.ts`.
 * - `Fence` gives the shard to a JetStream receiver: see `write-stamps.ts`.
 * - `Get` and `Exists` are logged reads. `FenceKey` refuses a writer's earlier calls on a key from then on.
 */
export const CommandKind = {
  Put: 1,
  Delete: 2,
  Increment: 3,
  Append: 4,
  Touch: 5,
  Reclaim: 6,
  Purge: 7,
  Evict: 8,
  Refuse: 9,
  Trim: 10,
  Replay: 11,
  PutPage: 12,
  Get: 13,
  Exists: 14,
  FenceKey: 15,
  Transaction: 20,
  GrantLease: 30,
  EndLease: 31,
  ExpireLeased: 32,
  MigrateLeased: 33,
  DropBucket: 100,
  Digest: 101,
  UniqueFields: 102,
  Barrier: 103,
  Restore: 104,
  RestorePage: 105,
  Split: 110,
  Recover: 111,
  Fence: 112,
} as const;
export type CommandKind = (typeof CommandKind)[keyof typeof CommandKind];

/** `LastRevision` is for ordered buckets: unlike `Revision`, it also matches the marker of a removed key. */
export const ConditionKind = { None: 0, Absent: 1, Revision: 2, Value: 3, LastRevision: 4 } as const;
export type ConditionKind = (typeof ConditionKind)[keyof typeof ConditionKind];

/**
 * The kinds of operation. `Add` to `Disable` (CRDT operations), `Edit` (see `edits.ts`) and `TakeOver` exist only on
 * leaderless buckets. The value of `TakeOver` is the key's state at another site, in the nodes' storage format.
 * `Refuse` is never sent: a leader substitutes it for a write.
 * `LoggedGet` and `LoggedExists` are reads between the writes of a key's batch. They are sent and deduplicated as writes.
 */
export const OperationKind = {
  Get: 1,
  Put: 2,
  Delete: 3,
  Increment: 4,
  Append: 5,
  Touch: 6,
  Exists: 7,
  Add: 8,
  Remove: 9,
  Contains: 10,
  Enable: 11,
  Disable: 12,
  Purge: 13,
  History: 14,
  Refuse: 15,
  Edit: 16,
  Trim: 17,
  LoggedGet: 18,
  LoggedExists: 19,
  Transaction: 20,
  Decision: 21,
  FenceKey: 22,
  GrantLease: 30,
  RenewLease: 31,
  EndLease: 32,
  ShowLease: 33,
  Restore: 40,
  TakeOver: 41,
  Replay: 42,
  PutPage: 43,
  RestorePage: 44,
  Fence: 45,
} as const;
export type OperationKind = (typeof OperationKind)[keyof typeof OperationKind];

/**
 * Whether the operation addresses an existing lease. The shard's leader serves these, because it tracks lease expiry.
 * They are idempotent.
 */
export const isExistingLeaseOperation = (kind: OperationKind): boolean =>
  kind >= OperationKind.RenewLease && kind <= OperationKind.ShowLease;

/** Whether the operation is read-only. */
export const isReadKind = (kind: OperationKind): boolean =>
  kind === OperationKind.ShowLease ||
  kind === OperationKind.Get ||
  kind === OperationKind.Exists ||
  kind === OperationKind.Contains ||
  kind === OperationKind.History ||
  kind === OperationKind.Decision;

export const ConsistencyLevel = { Default: 0, Linearizable: 1, Lease: 2, Quorum: 3, One: 4 } as const;
export type ConsistencyLevel = (typeof ConsistencyLevel)[keyof typeof ConsistencyLevel];

/** The maximum size of a previous value that a response can return. It leaves space for the rest of the message. */
export const maxReturnedValueBytes = (maxPayloadBytes: number): number => maxPayloadBytes - 1024;

/** One mutation in the Raft log. */
export type LogCommand = WriteFlags & {
  kind: CommandKind;
  bucketId: BucketId;
  key: Buffer;
  /** For an increment, the amount as decimal text. */
  value: Buffer;
  condition: ConditionKind;
  expectedRevision: number;
  expectedValue: Buffer;
  /** Milliseconds since 1970; 0: never. */
  expiresAtMs: number;
  /** The index in `CommandBatch.sessions` plus one; 0: no session. */
  session: number;
  sequence: number;
  /** The maximum size that the value may grow to; 0 if the command cannot grow it. For a `Get`, the most it returns. */
  maxValueBytes: number;
  /**
   * If not 0, the outcome includes the replaced or removed value, and the command does nothing if that value is longer
   * than this.
   */
  maxOldValueBytes: number;
  /** The number of versions that the key keeps, including the one that this command writes; 0 or 1: only that one. */
  maxVersions: number;
  /** For `Reclaim`, how long the versions of a removed key are kept; 0: until the key is purged. */
  versionsTtlMs: number;
  /**
   * For a put, the lease to attach the key to (`encodeLease`). It is absent otherwise, so that the many commands
   * without a lease do not pay for it.
   */
  lease?: Buffer;
  /** The buckets to which the command may not add bytes (`encodeFullBuckets`). Absent: none. */
  fullBuckets?: Buffer;
  /** The place of a JetStream write in its receiver's order (`encodeStamp`). */
  stamp?: Buffer;
  /** As in `Operation`. */
  callSequence?: number;
  /** As in `Operation`. Absent: `writerIdOfClient` of the command's session. */
  writer?: number;
  /** As in `Operation`. */
  predecessor?: number;
};

/** `clientId` is the client's 8 random bytes as a latin1 string, which can serve as a `Map` key. */
export type SessionReference = { clientId: string; ackedBelow: number };

export type CommandBatch = {
  timeStampMs: number;
  /** The feature level whose rules apply to the batch; 0: the rules of the first release. */
  featureLevel: number;
  sessions: SessionReference[];
  commands: LogCommand[];
  /** Set in a decoded batch that opens a span of the failover log; see `withFailoverNumber`. */
  failoverNumber?: number;
};

export type Operation = WriteFlags & {
  requestId: number;
  kind: OperationKind;
  bucketId: BucketId;
  key: Buffer;
  /** For an increment, the amount as decimal text. */
  value: Buffer;
  condition: ConditionKind;
  expectedRevision: number;
  expectedValue: Buffer;
  /** 0: no TTL is given. For a touch, 0 removes the key's expiry. */
  ttlMs: number;
  level: ConsistencyLevel;
  /** The write's sequence number in its session. 0 for reads, and for writes that need no deduplication. */
  sequence: number;
  /** The 8-byte id of the session that `sequence` belongs to; empty: the batch's `clientId`. */
  clientId: Buffer;
  /** For level `one`, the log index that the replica must have applied. */
  atLeastIndex: number;
  /** For level `one`, the maximum staleness of the data; 0: no limit. */
  maxStalenessMs: number;
  /** As in `LogCommand`. Only for a write with its own `clientId`. */
  maxOldValueBytes: number;
  /** On a leaderless bucket, an encoded `MergeRequest`. Empty: the defaults. */
  merging: Buffer;
  /** As in `LogCommand`. */
  lease?: Buffer;
  /** The caller's trace context (`encodeTrace`). Absent: the call is not traced. */
  trace?: Buffer;
  /** As in `LogCommand`. */
  stamp?: Buffer;
  /** The call's number among those of its writer, below 2^48. Absent or 0: the operation has no order. */
  callSequence?: number;
  /** The id of the client that made the call, below 2^48. Absent or 0: `writerIdOfClient` of the batch's `clientId`. */
  writer?: number;
  /** The `callSequence` of the operation directly before this one in its key's batch. Absent or 0: it is the first. */
  predecessor?: number;
  /** As in `OperationBatch`, if `clientId` is that of an application's session. Absent or 0: it is that of a request id. */
  ackedBelow?: number;
};

/** Whether the shard keeps the operation's outcome in a request record, and not in a session. */
export const hasRequestRecord = ({ clientId, ackedBelow }: Operation): boolean => clientId.length > 0 && !ackedBelow;

export type OperationBatch = {
  clientId: string;
  ackedBelow: number;
  mapEpoch: number;
  operations: Operation[];
  /**
   * A deadline on the node's wall clock. Leaderless writes that arrive later are refused, because the client has
   * abandoned them. 0 or absent: none.
   */
  notAfterMs?: number;
  /** The branches of the client's map (`encodeBranches`). Absent or empty: not given. */
  mapBranches?: Buffer;
};

/** The state that a replica reports for a quorum read. */
export type ReplicaFacts = {
  readonly replicaId: number;
  /** The index of the newest unapplied entry in its log that touches the key; 0: none. */
  readonly touchedIndex: number;
  /** The newest configuration in its log. */
  readonly voters: readonly number[];
  readonly outgoing: readonly number[];
};

export type OperationResult = {
  requestId: number;
  /** 0 for success; otherwise the `codeNumber` of an error code. */
  code: number;
  value: Buffer;
  revision: number;
  found: boolean;
  maybeHappened: boolean;
  servedLevel: ConsistencyLevel;
  maybeStale: boolean;
  leaderHint: string;
  message: string;
  /** The result of an increment, the length of the value after an append, or the branch of a decided transaction. */
  number: number;
  /** Milliseconds since 1970; 0: the key has no TTL. */
  expiresAtMs: number;
  /** The replica's applied index, all of which the value reflects. `ageMs` is the maximum staleness of that state. */
  appliedIndex: number;
  ageMs: number;
  /** Set only for level `quorum`. */
  replica: ReplicaFacts | null;
  /** The value may also reflect entries after `appliedIndex`, up to this index; 0: it does not. */
  shownIndex: number;
  /** From a leaderless bucket, encoded `MergeMetadata`. Otherwise empty. */
  merged: Buffer;
  /** A `RefusalReason`. Absent or 0: none is given. */
  reason?: number;
};

/**
 * Why a node responds with BUSY for longer than a client should retry. `LeaseHeld`: a lease of the bucket that this one
 * replaced has not ended. `LocksHeld`: a forced recovery has suspended locks.
 */
export const RefusalReason = { LeaseHeld: 1, LocksHeld: 2 } as const;

export type ResultBatch = {
  results: OperationResult[];
  /** The epoch of the responding node's cluster map. */
  mapEpoch: number;
  /** The responding node's wall clock, sent with results from leaderless buckets. 0 or absent: not given. */
  wallMs?: number;
};

/**
 * A query of a secondary index. In the scan request and its pages, positions in the index's order take the place of
 * keys.
 */
export type IndexQuery = {
  indexId: number;
  /** The range of the whole query. The request's own `gte` and `lt` select the part for this page. */
  gte: Buffer;
  lt: Buffer;
  /** Matches only keys with this prefix; empty: all keys. */
  prefix: Buffer;
  /** Requests the number of matches instead of the matches. */
  counts: boolean;
  /** Returns a key once for each of its matching positions, not only for the first. */
  everyPlace?: boolean;
  /** Requests only the positions of these index entries, without values or revisions, and including expired keys. */
  entries?: readonly Buffer[];
};

export type ScanRequest = {
  bucketId: BucketId;
  gte: Buffer;
  /** Exclusive; empty: to the end of the bucket. */
  lt: Buffer;
  limit: number;
  keysOnly: boolean;
  reverse: boolean;
  level: ConsistencyLevel;
  shards: number[];
  maxBytes: number;
  /** The epoch of the client's map; 0: not given. */
  mapEpoch: number;
  /** The number of shards in the client's map, which determines the arcs of `shards`. 0 or absent: not given. */
  shardCount?: number;
  /** As in `OperationBatch`. */
  mapBranches?: Buffer;
  /** Includes keys that have expired but are still stored. */
  withOver: boolean;
  withMemberExpiries?: boolean;
  withSizes?: boolean;
  /** The scan reads each key once, so the node does not cache the values. */
  isBulk?: boolean;
  /** In a leaderless bucket, `shards` have their arcs of `shardCount` and not those of the bootstrap. */
  namesHalves?: boolean;
  /** The id of the snapshot to read instead of `shards`. Empty or absent: none. */
  snapshot?: string;
  /** How long the sender waits for the page. 0 or absent: not given. */
  timeoutMs?: number;
  query?: IndexQuery | null;
  /** The text of a `WildcardFilter`. Empty or absent: none. */
  filter?: string;
};

/**
 * A ReadIndex request (Raft thesis §6.4) to the leader of these shards: the index that a follower must apply before it
 * serves the reads that it has already received.
 */
export type ReadIndexRequest = { shards: number[] };

/** The requested shards that the node leads, and the read index of each. */
export type ReadIndexResponse = { shards: number[]; indexes: number[] };

export type ScanPair = {
  key: Buffer;
  value: Buffer;
  revision: number;
  /** Milliseconds since 1970; 0: never. */
  expiresAtMs: number;
  /** In a leaderless bucket, the other siblings if the key has several. */
  beside?: { readonly values: readonly Buffer[] } | null;
  /** The lease that the key is attached to (`encodeLease`). */
  lease?: Buffer | null;
  /** `MemberExpiries` as JSON, if the request asks for them. */
  memberExpiries?: string | null;
  /** In a count, the number of keys counted up to this position. */
  count?: number;
  /** The stored size of the value, with its older versions, if the request asks for it. */
  valueBytes?: number | null;
};

export type ShardScanPage = {
  code: number;
  message: string;
  pairs: ScanPair[];
  more: boolean;
  resumeAfter: Buffer;
  notLed: number[];
  /** Whether the pairs have `expiresAtMs`. Nodes of earlier versions do not send it. */
  tellsExpiry: boolean;
};

/** A last page without pairs. `notLed` names the requested shards that this node did not scan. */
export const emptyScanPage = (notLed: number[]): ShardScanPage => ({
  code: 0,
  message: '',
  pairs: [],
  more: false,
  resumeAfter: emptyBytes,
  notLed,
  tellsExpiry: true,
});

/**
 * A command that a node proposes itself, without a client request. It has no condition and no session. It is not
 * deduplicated, so the proposer must tolerate it being applied twice.
 */
export const internalCommand = (
  kind: CommandKind,
  bucketId: BucketId,
  key: Buffer,
  {
    value = emptyBytes,
    expiresAtMs = 0,
    maxVersions = 0,
    versionsTtlMs = 0,
    expectedRevision = 0,
  }: Partial<Pick<LogCommand, 'value' | 'expiresAtMs' | 'maxVersions' | 'versionsTtlMs' | 'expectedRevision'>> = {},
): LogCommand => ({
  kind,
  bucketId,
  key,
  value,
  condition: ConditionKind.None,
  expectedRevision,
  expectedValue: emptyBytes,
  expiresAtMs,
  session: 0,
  sequence: 0,
  maxValueBytes: 0,
  maxOldValueBytes: 0,
  maxVersions,
  versionsTtlMs,
});
