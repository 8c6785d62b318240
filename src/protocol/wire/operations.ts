/**
 * Operations as the client and the nodes speak of them, and mutations as they stand in the log. Hot: plain objects of
 * one shape each, so every field is always present.
 */
import type { BucketId } from '../../base/index.js';

/** Numbers are on the wire and on disk: never change them. */
/**
 * `Purge`: the key goes with all its versions. `ExpireLeased`: a key goes whose lease is over. `DropBucket`: the bucket was removed, the
 * shard forgets what it holds of it. `Digest`: changes nothing; the replicas are compared as they are after it. `UniqueFields`: see `unique.ts`.
 * `Barrier`: changes nothing; a backup has the shard as it is after it. `Restore`: see `backups.ts`.
 * `Evict`: a key goes to make room in its bucket. `Refuse`: changes nothing; its outcome, TOO_LARGE, is recorded under its request id.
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
  Split: 110,
  Recover: 111,
} as const;
export type CommandKind = (typeof CommandKind)[keyof typeof CommandKind];

export const ConditionKind = { None: 0, Absent: 1, Revision: 2, Value: 3 } as const;
export type ConditionKind = (typeof ConditionKind)[keyof typeof ConditionKind];

/**
 * From `Add` to `Disable` they are of leaderless buckets alone, whose values merge. So is `TakeOver`: its value is what another site has of the
 * key, as nodes keep it. So is `Edit`: see `edits.ts`. `Refuse` is never sent: a leader puts it in place of a write.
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
  Transaction: 20,
  Decision: 21,
  GrantLease: 30,
  RenewLease: 31,
  EndLease: 32,
  ShowLease: 33,
  Restore: 40,
  TakeOver: 41,
} as const;
export type OperationKind = (typeof OperationKind)[keyof typeof OperationKind];

/** Of a lease that there is: whoever leads its shard answers, since it knows when the lease ends. Repeated, they do no harm. */
export const isLeaseKind = (kind: OperationKind): boolean =>
  kind >= OperationKind.RenewLease && kind <= OperationKind.ShowLease;

/** Whether it changes nothing. */
export const isReadKind = (kind: OperationKind): boolean =>
  kind === OperationKind.ShowLease ||
  kind === OperationKind.Get ||
  kind === OperationKind.Exists ||
  kind === OperationKind.Contains ||
  kind === OperationKind.History ||
  kind === OperationKind.Decision;

export const ConsistencyLevel = { Default: 0, Linearizable: 1, Lease: 2, Quorum: 3, One: 4 } as const;
export type ConsistencyLevel = (typeof ConsistencyLevel)[keyof typeof ConsistencyLevel];

/** With the newest one. */
export const maxKeptVersions = 64;

/** How long such a value may be for one message to carry its answer: room is left for everything else in it. */
export const maxToldBytes = (maxPayloadBytes: number): number => maxPayloadBytes - 1024;

/** One mutation in the log. */
export type Command = {
  kind: CommandKind;
  bucketId: BucketId;
  key: Buffer;
  /** Of an increment: the amount, as decimal text. */
  value: Buffer;
  condition: ConditionKind;
  expectedRevision: number;
  expectedValue: Buffer;
  /** Milliseconds since 1970; 0: never. */
  expiresAtMs: number;
  /** Position in `CommandBatch.sessions` plus one; 0: none. */
  session: number;
  sequence: number;
  /** What a value may grow to; 0 where it cannot grow. */
  maxValueBytes: number;
  /** Its outcome has the value that it replaced or removed; with a longer one it does nothing. 0: the outcome has none. */
  maxOldValueBytes: number;
  /** How many versions of the value the key keeps, the one that comes of this included; 0 or 1: that alone. */
  maxVersions: number;
  /** Of a reclaim: for how long the versions stay of a key that is gone; 0: until it is purged. */
  versionsTtlMs: number;
  /** Of a put: the lease that the key hangs on, as `leases.ts` writes it. Absent otherwise: few have one, and the others pay nothing. */
  lease?: Buffer;
  /** Buckets that it may add no bytes to, as `bounds.ts` writes them. Absent: there is none. */
  fullBuckets?: Buffer;
};

/** `clientId` is the map key (latin1) of the client's 8 random bytes. */
export type SessionReference = { clientId: string; ackedBelow: number };

export type CommandBatch = {
  timeStampMs: number;
  /** Whose rules apply it; 0: those of the first release. */
  featureLevel: number;
  sessions: SessionReference[];
  commands: Command[];
  /** Of a decoded batch that opens a span of the failover log; see `withFailoverNumber`. */
  failoverNumber?: number;
};

export type Operation = {
  requestId: number;
  kind: OperationKind;
  bucketId: BucketId;
  key: Buffer;
  /** Of an increment: the amount, as decimal text. */
  value: Buffer;
  condition: ConditionKind;
  expectedRevision: number;
  expectedValue: Buffer;
  /** 0: none; of a touch: for ever. */
  ttlMs: number;
  level: ConsistencyLevel;
  /** 0 for reads, and for writes that need no protection against being applied twice. */
  sequence: number;
  /** 8 bytes: whose sequence it is; empty: the batch's client's. */
  clientId: Buffer;
  /** Level `one`: what the replica must have applied. */
  atLeastIndex: number;
  /** Level `one`: what the data may be old; 0: any age. */
  maxStalenessMs: number;
  /** Of a write with an identity of its own: as in `Command`. */
  maxOldValueBytes: number;
  /** On a leaderless bucket: see `MergeRequest`. Empty: nothing beside the rest. */
  merging: Buffer;
  /** As in `Command`. */
  lease?: Buffer;
  /** The caller's step of a trace, as `traces.ts` writes it. Absent: he is in none. */
  trace?: Buffer;
};

export type OperationBatch = {
  clientId: string;
  ackedBelow: number;
  mapEpoch: number;
  operations: Operation[];
  /** By the node's wall clock: writes to leaderless buckets that come later were given up, and are refused. 0 or absent: none. */
  notAfterMs?: number;
  /** Of the client's map, as `map-branches.ts` writes them. Absent or empty: not told. */
  mapBranches?: Buffer;
};

/** What a replica says for a quorum read. */
export type ReplicaFacts = {
  readonly replicaId: number;
  /** Newest entry of its log that touches the key and is not applied yet; 0: none. */
  readonly touchedIndex: number;
  /** The newest configuration in its log. */
  readonly voters: readonly number[];
  readonly outgoing: readonly number[];
};

export type OperationResult = {
  requestId: number;
  /** 0: ok; else `codeNumber(...)` of an error code. */
  code: number;
  value: Buffer;
  revision: number;
  found: boolean;
  maybeHappened: boolean;
  servedLevel: ConsistencyLevel;
  maybeStale: boolean;
  leaderHint: string;
  message: string;
  /** What an increment came to, or the bytes a value has after an append. */
  number: number;
  /** Milliseconds since 1970; 0: the key has no time to live. */
  expiresAtMs: number;
  /** What the replica has applied, all of which shows in the value; and how old that can be. */
  appliedIndex: number;
  ageMs: number;
  /** Level `quorum` alone. */
  replica: ReplicaFacts | null;
  /** What the value shows may be newer than `appliedIndex`, up to here; 0: it is not. */
  shownIndex: number;
  /** Of a leaderless bucket: see `MergeFacts`. Empty: of another one. */
  merged: Buffer;
};

export type ResultBatch = {
  results: OperationResult[];
  /** Of the answering node's cluster map. */
  mapEpoch: number;
  /** That node's wall clock, with answers of leaderless buckets. 0 or absent: not told. */
  wallMs?: number;
};

/** What is asked of an index of users: places in its order stand for keys in the request and its pages. */
export type IndexQuery = {
  indexId: number;
  /** All places that are asked for; the request says which part of them the page is of. */
  gte: Buffer;
  lt: Buffer;
  /** Of the keys; empty: all. */
  prefix: Buffer;
  /** How many there are, instead of them. */
  counts: boolean;
  /** A key that has several of the places comes with each, and not with the first alone. */
  everyPlace?: boolean;
  /** Only the places of these entries are wanted: without values or revisions, and of expired keys too. */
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
  /** Of the client's map; 0: not told. */
  mapEpoch: number;
  /** In the client's map: it says where the shards lie that are asked for. 0 or absent: not told. */
  shardCount?: number;
  /** As in `OperationBatch`. */
  mapBranches?: Buffer;
  /** Keys whose time is over are asked for, too. */
  withOver: boolean;
  withMemberExpiries?: boolean;
  /** How long the sender waits for the page. 0 or absent: not told. */
  timeoutMs?: number;
  query?: IndexQuery | null;
};

/** Asks the leader of shards how far a replica has to be for reads that came before. */
export type ReadIndexRequest = { shards: number[] };

/** Of those shards that the node leads; `indexes` in the order of `shards`. */
export type ReadIndexAnswer = { shards: number[]; indexes: number[] };

export type ScanPair = {
  key: Buffer;
  value: Buffer;
  revision: number;
  /** Milliseconds since 1970; 0: never. */
  expiresAtMs: number;
  /** Of a leaderless bucket: the other values, where several stand side by side. */
  beside?: { readonly values: readonly Buffer[] } | null;
  /** The lease that the key is attached to, as `leases.ts` writes it. */
  lease?: Buffer | null;
  /** `MemberExpiries` as JSON, if the request asks for them. */
  memberExpiries?: string | null;
  /** Keys up to this place that are counted. */
  count?: number;
};

export type ScanPage = {
  code: number;
  message: string;
  pairs: ScanPair[];
  more: boolean;
  resumeAfter: Buffer;
  notLed: number[];
  /** Nodes of earlier versions do not say when pairs expire. */
  tellsExpiry: boolean;
};
