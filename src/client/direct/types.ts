/** The public surface of the TypeScript client. */
import type { ExactOptionsOf, MemberExpiries } from '../../base/index.js';
import type { Where } from '../../protocol/indexes/index.js';
import type { OperationName, operations } from '../../protocol/operations/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  type BackupAnswer,
  type BackupRequest,
  bucketLevels,
  type ClusterMapAnswer,
  type InspectedSource,
  type ListedLeases,
  type ManagerAnswer,
  type ManagerRequest,
  type MapBucket,
  type Mirroring,
  type NodeComparisons,
  type NodeStatus,
  type NodeTraffic,
  type RecoveryAnswer,
  type RecoveryRequest,
  type RestoredKey,
  type TakenKey,
} from '../../protocol/wire/index.js';
import type { KeyMethods } from './key-methods.js';
import type {
  calling,
  connecting,
  finding,
  leaderless,
  leaderlessWrites,
  leases,
  oldValues,
  purging,
  reading,
  scanning,
  timed,
  versions,
  writing,
} from './option-descriptions.js';
import type { ScanHooks } from './scan-hooks.js';
import type { TransactionOptions, TransactionRequest, TransactionResult } from './transactions/types.js';

export type { Conditions as IndexConditions, Scalar as IndexedValue, Where } from '../../protocol/indexes/index.js';

/** The consistency levels that a read can request. The result reports the level at which it was served. */
export const consistencies = bucketLevels;
export type Consistency = (typeof consistencies)[number];

/** Options for leaderless buckets only. */
export type LeaderlessOptions = ExactOptionsOf<typeof leaderless>;

/** Options of a read. Unknown or mistyped options are refused with BAD_REQUEST, and undefined counts as absent. */
export type ReadOptions = ExactOptionsOf<typeof leaderless & typeof reading & typeof timed & typeof versions>;

/**
 * Options of a write. At most one of `ifAbsent`, `ifRevision` and `ifValue` may be given. The condition is evaluated
 * when the write is applied, identically on every replica.
 */
export type WriteOptions = ExactOptionsOf<
  typeof leaderless & typeof leaderlessWrites & typeof writing & typeof oldValues & typeof purging & typeof leases
>;

/** The metadata in every result from a leaderless bucket. */
export type Merged = {
  /** The causal context: an opaque token for the versions seen. Pass it to the write that is based on this result. */
  readonly context: string;
  /** The number of nodes that have the write, or that responded to the read. */
  readonly copies: number;
  /** `missed`: fewer of the key's own replicas took part than requested. */
  readonly quorum: 'met' | 'missed';
};

/** How a read was served. For a leaderless bucket it includes the fields of `Merged`. */
export type Served = Partial<Merged> & {
  /**
   * Leaderless buckets: whether the read and write quorums overlap, so that the read reflects every acknowledged write.
   */
  readonly overlap?: boolean;
  /** The level at which the read was actually served. */
  readonly consistency: Consistency;
  /** If false, the value was the newest at some moment between request and response. */
  readonly maybeStale: boolean;
  /** An upper bound of the staleness, if the value may be stale and a bound is known. */
  readonly stalenessMs?: number;
};

export type GetResult = Served & {
  readonly value: Buffer;
  /**
   * The revision of the key's last write. Leaderless buckets have no revisions and report 0, here and in all other
   * results.
   */
  readonly revision: number;
  /** Leaderless buckets: all concurrent values, if there are several. `value` is the first of them. */
  readonly siblings?: readonly Buffer[];
  /** The expiry time in milliseconds since 1970; absent if the key has no TTL. */
  readonly expiresAtMs?: number;
};
/** The result of a read together with how it was served, even if the key does not exist. */
export type LookUpResult = Served & { readonly item: GetResult | undefined };
/** A key's metadata, without its value. */
export type KeyFacts = Omit<GetResult, 'value' | 'siblings'>;

export type PutResult = Partial<Merged> & { readonly revision: number };
export type DeleteResult = Partial<Merged> & { readonly found: boolean; readonly revision: number };
export type TouchResult = Partial<Merged> & { readonly found: boolean; readonly revision: number };
/** `value` is the number after the increment. */
export type IncrementResult = Partial<Merged> & { readonly value: number; readonly revision: number };
/** The value that a write replaced or removed, and the revision of that write. */
export type OldValueResult = { readonly value: Buffer; readonly revision: number };
/** `bytes` is the length of the whole value after the append. */
export type AppendResult = { readonly bytes: number; readonly revision: number };

/** One entry in the history of a key. */
export type KeptVersion = {
  readonly revision: number;
  readonly op: 'put' | 'del' | 'expire';
  /** Empty for a deletion or an expiry. */
  readonly value: Buffer;
  /** Milliseconds since 1970, by the time in the shard's log; absent if the bucket kept no versions at that time. */
  readonly writtenAtMs?: number;
};
export type HistoryResult = Served & {
  /** The versions, oldest first. */
  readonly versions: readonly KeptVersion[];
  /** The revision of the key's newest version. */
  readonly revision: number;
  /** Whether older versions did not fit into the response. Always false for `history`, which fetches all pages. */
  readonly more: boolean;
};

/** The result of an operation that only leaderless buckets have. It has no revision. */
type WithoutRevision = Merged & { readonly revision?: never };
/** `found` is whether the member is in the set. */
export type ContainsResult = Served & WithoutRevision & { readonly found: boolean };
/** All members of a set in byte order, or all siblings of a key. */
export type MembersResult = Served & WithoutRevision & { readonly members: readonly Buffer[] };
/** The result of a leaderless write that returns only metadata. */
export type DoneResult = WithoutRevision;

/** A part of an `edit`. In a map it needs a `field`: its own, or that of the edit's options. Its `ttlMs` overrides the edit's. */
export type Change<Value = Key> = { readonly field?: Key | undefined } & (
  | { readonly op: 'add'; readonly members: readonly Value[]; readonly ttlMs?: number | undefined }
  | { readonly op: 'remove'; readonly members: readonly Value[] }
  | { readonly op: 'put'; readonly value: Value; readonly ttlMs?: number | undefined }
  | { readonly op: 'incr'; readonly by?: number | undefined; readonly ttlMs?: number | undefined }
  | { readonly op: 'enable'; readonly ttlMs?: number | undefined }
  | { readonly op: 'disable' | 'delete' | 'del' }
);

export type LeaseResult = {
  /** The revision of the grant. It distinguishes this lease from others of the same name. */
  readonly revision: number;
  /** The time until the lease expires unless it is renewed. */
  readonly leftMs: number;
  readonly grantedMs: number;
  /** The attached keys, as many as fit into the response. `keyCount` is the total. */
  readonly keys: readonly Buffer[];
  readonly keyCount: number;
};

type Described = (typeof operations)[OperationName];
/** The method names of the single-key operations. */
export type MethodName = Described['method'];
type DescriptionOf<Name extends MethodName> = Extract<Described, { readonly method: Name }>;

/** The result types, by the `tells` field of an operation's description. */
export type Results = {
  readonly value: GetResult | undefined;
  readonly facts: KeyFacts | undefined;
  readonly revision: PutResult;
  readonly found: DeleteResult;
  readonly number: IncrementResult;
  readonly length: AppendResult;
  readonly oldValue: OldValueResult | undefined;
  readonly members: MembersResult;
  readonly membership: ContainsResult;
  readonly versions: HistoryResult | undefined;
  readonly done: DoneResult;
  readonly lease: LeaseResult | undefined;
};
/** The result type of a method. */
export type ResultOf<Name extends MethodName> = Results[DescriptionOf<Name>['tells']];

type Taken<Description> = Description extends { readonly takes: 'value' }
  ? { readonly value: Key }
  : Description extends { readonly takes: 'amount' }
    ? { readonly by?: number }
    : Description extends { readonly takes: 'member' }
      ? { readonly member: Key }
      : Description extends { readonly takes: 'changes' }
        ? { readonly changes: readonly Change[] }
        : unknown;
type OptionsOf<Description> = Description extends { readonly access: 'read' } ? ReadOptions : WriteOptions;

/** A single-key operation as data; `op` is the method name. A `touch` without `options.ttlMs` removes the TTL. */
export type BatchOperation = {
  readonly [Name in MethodName]: {
    readonly op: Name;
    readonly key: Key;
    readonly options?: OptionsOf<DescriptionOf<Name>>;
  } & Taken<DescriptionOf<Name>>;
}[MethodName];

type ServedOf<Description> = Description extends { readonly access: 'read' } ? { readonly served: Served } : unknown;

export type BatchResult = {
  readonly [Name in MethodName]: { readonly op: Name; readonly result: ResultOf<Name> } & ServedOf<DescriptionOf<Name>>;
}[MethodName];

/** The outcome of one operation in a batch: its result or a `RingraftError`. Outcomes are in request order. */
export type Settled<T> = { readonly ok: true; readonly result: T } | { readonly ok: false; readonly error: Error };

export type ScanOptions = ExactOptionsOf<typeof scanning> & ScanHooks;

/** The positions `[arcStart, arcEnd)` of the ring. */
export type RingRange = { readonly arcStart: number; readonly arcEnd: number };

export type ScanItem = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision: number;
  /** Leaderless buckets: all concurrent values, if there are several. `value` is the first of them. */
  readonly siblings?: readonly Buffer[];
  /** The expiry time in milliseconds since 1970; absent if the key has no TTL. */
  readonly expiresAtMs?: number;
  /**
   * The expiry times of a leaderless set's members or map's fields, if any has a TTL. Only the direct client's scans
   * report them, with `withExpiry`.
   */
  readonly memberExpiries?: MemberExpiries;
  /** The lease that the key is attached to, with the revision of its grant. Only the direct client's scans report it. */
  readonly lease?: { readonly name: Buffer; readonly revision: number };
};

/** Options of an index query. Results are ordered by the indexed value, then by key. */
export type FindOptions = Omit<ScanOptions, 'gte' | 'lt' | 'withExpiry' | 'withOver'> & ExactOptionsOf<typeof finding>;

export type FoundItem = ScanItem & {
  /** The item's position in the index order, if the nodes report it. */
  readonly place?: Buffer;
};

export type Key = string | Uint8Array;

/**
 * A connection to one cluster. Operations are batched per event loop turn and per node. Every write to a bucket with
 * leaders carries (client id, sequence), so a retry never applies twice. A missing key is `undefined`, not an error.
 *
 * Methods reject with a `RingraftError`: CONFLICT (with `fields.revision`), TIMEOUT (`happened: 'unknown'` for a write
 * that may have been sent), NO_LEADER, NO_QUORUM, BUSY, TOO_LARGE, BAD_REQUEST, NOT_FOUND (unknown bucket) or CLOSED.
 */
export type RingraftClient = Pick<KeyMethods, keyof KeyMethods> & {
  getMany(bucket: string, keys: readonly Key[], options?: ReadOptions): Promise<Settled<GetResult | undefined>[]>;
  putMany(
    bucket: string,
    pairs: readonly (readonly [key: Key, value: Key])[],
    options?: WriteOptions,
  ): Promise<Settled<PutResult>[]>;
  deleteMany(bucket: string, keys: readonly Key[], options?: WriteOptions): Promise<Settled<DeleteResult>[]>;
  /** Runs operations of any kind and returns their outcomes in request order. A batch is not atomic. */
  batch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]>;
  /**
   * Runs a transaction atomically, across any shards. Keys are in `bucket` unless the request names another bucket.
   * `maxJsonBytes` is for the NATS API: the transaction is refused if the values it reads are larger in JSON.
   */
  transact(
    bucket: string,
    request: TransactionRequest,
    options?: TransactionOptions,
    maxJsonBytes?: number,
  ): Promise<TransactionResult>;
  /** Reads several keys as of one moment, and returns them in request order. */
  getTogether(
    bucket: string,
    keys: readonly Key[],
    options?: Pick<ReadOptions, 'timeoutMs'>,
  ): Promise<readonly (GetResult | undefined)[]>;
  /** Counts the keys that a scan with these options would return. */
  count(bucket: string, options?: Omit<ScanOptions, 'keysOnly'>): Promise<number>;
  /** Iterates over the keys of all shards in byte order. */
  scan(bucket: string, options?: ScanOptions): AsyncIterable<ScanItem>;
  /**
   * Scans the shards in `ranges` at level `one`, on this node only. NO_LEADER or TIMEOUT if it does not serve one of
   * them.
   */
  scanReplicas(
    bucket: string,
    nodeId: string,
    ranges: readonly RingRange[],
    options?: Omit<ScanOptions, 'consistency' | 'available'>,
  ): AsyncIterable<ScanItem>;
  /**
   * Queries a secondary index, for example with `{age: {gte: 18}}`, and yields the items in index order. Each page is
   * read at its own moment. Rejects with NOT_FOUND if the bucket has no such index, and with BUSY while the index is
   * being built.
   */
  find(bucket: string, where: Where, options?: FindOptions): AsyncIterable<FoundItem>;
  /** Counts the items that `find` would return with the same options. */
  findCount(bucket: string, where: Where, options?: FindOptions): Promise<number>;
  /** Counts the items that `find` would return before the key; undefined if the key is not among them. */
  findRank(bucket: string, where: Where, key: Key, options?: FindOptions): Promise<number | undefined>;
  /** The bucket's entry in the cluster map. NOT_FOUND if a fresh map has no such bucket either. */
  bucketNamed(name: string): Promise<MapBucket>;
  /** Fetches the cluster map and the known leaders. */
  map(timeoutMs?: number): Promise<ClusterMapAnswer>;
  /**
   * The status of one node. Rejects with UNREACHABLE at once if the node is not listening. With `shardId` it reports
   * only that shard, in detail; an older node reports all its shards, without detail.
   */
  nodeStatus(nodeId: string, timeoutMs?: number, shardId?: number): Promise<NodeStatus>;
  /**
   * Resolves once `toNode` leads the shard. Rejects with WRONG_SHARD if there is no such shard, and with BAD_REQUEST if
   * the node is not a voter of it. If the transfer could not start in time, it rejects with the cause, such as
   * NO_LEADER or BUSY.
   */
  transferLeader(shardId: number, toNode: string, timeoutMs?: number): Promise<void>;
  /**
   * Makes the node replace its replica of the shard with a new one, copied from the leader. Resolves once the rebuild
   * has started. When it is done, `nodeStatus` shows the replica as a voter with a new id.
   */
  rebuildReplica(shardId: number, nodeId: string, timeoutMs?: number): Promise<void>;
  /**
   * The results of the replica consistency checks for the shards that the node leads. It also starts new checks of the
   * shards in `order`, without waiting for them. `leaderless` in the result and `leaderlessOrder` are the same for
   * leaderless replicas. An older node returns BAD_REQUEST.
   */
  comparisons(
    nodeId: string,
    timeoutMs?: number,
    order?: readonly number[],
    leaderlessOrder?: readonly number[],
  ): Promise<NodeComparisons>;
  /** Leases of a bucket in the shards that the node leads. */
  leases(nodeId: string, bucket: number, timeoutMs?: number): Promise<ListedLeases>;
  /**
   * Makes the node describe a bucket of another cluster, as the source for a mirror. An older node returns BAD_REQUEST.
   */
  inspectSource(nodeId: string, source: Mirroring, timeoutMs?: number): Promise<InspectedSource>;
  metrics(nodeId: string, timeoutMs?: number): Promise<string>;
  /** The node's hot keys and slow operations. An older node returns BAD_REQUEST. */
  traffic(nodeId: string, timeoutMs?: number): Promise<NodeTraffic>;
  /** The epoch of the node's cluster map. */
  mapEpoch(nodeId: string, timeoutMs?: number): Promise<number>;
  /** Sends one request of the backup protocol to a node. An older node returns BAD_REQUEST. */
  askForBackup(nodeId: string, request: BackupRequest, timeoutMs?: number): Promise<BackupAnswer>;
  /** Runs one step of a forced recovery. `kvctl cluster recover` runs the steps in order. */
  askForRecovery(nodeId: string, request: RecoveryRequest, timeoutMs?: number): Promise<RecoveryAnswer>;
  /** Restores keys from a backup, with their revisions and versions. Watchers of the bucket are not notified. */
  restoreMany(bucket: string, keys: readonly RestoredKey[], timeoutMs?: number): Promise<Settled<PutResult>[]>;
  /** Merges another site's state of these keys into a leaderless bucket. */
  takeOverMany(bucket: string, keys: readonly TakenKey[], timeoutMs: number): Promise<Settled<void>[]>;
  /** Whether NATS is a single server rather than a cluster. If so, a client that cannot reach it can reach no node. */
  readonly hasSingleServer: boolean;
  /**
   * Sends a query or an admin command to the allocation manager, and retries until it responds. Rejects with NO_LEADER
   * if there is no manager in time, and with TIMEOUT (`happened: 'unknown'`) if a command got no response. A command
   * that is refused after an unanswered attempt also has `happened: 'unknown'`.
   */
  manage(request: ManagerRequest, timeoutMs?: number): Promise<ManagerAnswer>;
  /**
   * Rejects the operations in flight with CLOSED (`happened: 'unknown'` for sent writes), and closes the connection if
   * the client owns it.
   */
  close(): Promise<void>;
};

/** The key operations that the direct client and the NATS API client have in common. */
export type KeyClient = Pick<
  RingraftClient,
  | keyof KeyMethods
  | ('getMany' | 'putMany' | 'deleteMany' | 'batch' | 'count' | 'scan' | 'close')
  | ('transact' | 'getTogether')
  | ('find' | 'findCount' | 'findRank')
>;

export type ClientOptions = { readonly cluster: string } & ExactOptionsOf<typeof calling>;

export type ConnectOptions = ClientOptions & ExactOptionsOf<typeof connecting>;

export type { BusHeaders };
