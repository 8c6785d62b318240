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

/** What a read asks for; the answer says what it got. */
export const consistencies = bucketLevels;
export type Consistency = (typeof consistencies)[number];

/** Of operations on leaderless buckets alone. */
export type LeaderlessOptions = ExactOptionsOf<typeof leaderless>;

/** Options that are not known, or of another type, are refused with BAD_REQUEST; undefined counts as absent. */
export type ReadOptions = ExactOptionsOf<typeof leaderless & typeof reading & typeof timed & typeof versions>;

/** At most one of the three conditions. They are decided when the write is applied, on every replica alike. */
export type WriteOptions = ExactOptionsOf<
  typeof leaderless & typeof leaderlessWrites & typeof writing & typeof oldValues & typeof purging & typeof leases
>;

/** What every answer of a leaderless bucket says. */
export type Merged = {
  /** What was seen: to be given with the write that follows from it. */
  readonly context: string;
  /** Nodes that have the write, or that answered the read. */
  readonly copies: number;
  /** `missed`: fewer of the key's own replicas than were asked for took part. */
  readonly quorum: 'met' | 'missed';
};

/** How an answer came about; of a leaderless bucket with what it says. */
export type Served = Partial<Merged> & {
  /** Leaderless buckets: every acknowledged write is certain to show. */
  readonly overlap?: boolean;
  /** What it was really served at. */
  readonly consistency: Consistency;
  /** False: it was the newest value at some moment between the question and the answer. */
  readonly maybeStale: boolean;
  /** Where it may be stale: by how much at most, where that is known. */
  readonly stalenessMs?: number;
};

export type GetResult = Served & {
  readonly value: Buffer;
  /** 0 in a leaderless bucket, which has none. So it is in all other results. */
  readonly revision: number;
  /** Of a leaderless bucket: all values, where several stand side by side. `value` is the first of them. */
  readonly siblings?: readonly Buffer[];
  /** Milliseconds since 1970; absent: the key has no time to live. */
  readonly expiresAtMs?: number;
};
/** Like a `GetResult`, and the same of a key that is not there. */
export type LookUpResult = Served & { readonly item: GetResult | undefined };
/** A key without its value. */
export type KeyFacts = Omit<GetResult, 'value' | 'siblings'>;

export type PutResult = Partial<Merged> & { readonly revision: number };
export type DeleteResult = Partial<Merged> & { readonly found: boolean; readonly revision: number };
export type TouchResult = Partial<Merged> & { readonly found: boolean; readonly revision: number };
/** `value`: after the increment. */
export type IncrementResult = Partial<Merged> & { readonly value: number; readonly revision: number };
/** What a write replaced or removed, and the revision of the write. */
export type OldValueResult = { readonly value: Buffer; readonly revision: number };
/** `bytes`: of the whole value after the append. */
export type AppendResult = { readonly bytes: number; readonly revision: number };

/** What was done to a key. */
export type KeptVersion = {
  readonly revision: number;
  readonly op: 'put' | 'del' | 'expire';
  /** Empty where the key went. */
  readonly value: Buffer;
  /** Milliseconds since 1970, by the log of the shard; absent: the bucket kept no versions at that time. */
  readonly writtenAtMs?: number;
};
export type HistoryResult = Served & {
  /** The newest last. */
  readonly versions: readonly KeptVersion[];
  /** Of the newest that there is. */
  readonly revision: number;
  /** One answer had no room for older ones. Never true of what `history` gives. */
  readonly more: boolean;
};

/** Of operations that leaderless buckets alone have: there is no revision, and nobody counts on one. */
type WithoutRevision = Merged & { readonly revision?: never };
/** `found`: the member is in the set. */
export type ContainsResult = Served & WithoutRevision & { readonly found: boolean };
/** All members of a set, in the order of their bytes, or all values that stand side by side. */
export type MembersResult = Served & WithoutRevision & { readonly members: readonly Buffer[] };
/** Of a write that has nothing else to tell. */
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
  /** Of its grant: no other lease of this name has the same. */
  readonly revision: number;
  /** Until it ends if nobody renews it. */
  readonly leftMs: number;
  readonly grantedMs: number;
  /** What hangs on it, as far as the answer had room. */
  readonly keys: readonly Buffer[];
  readonly keyCount: number;
};

type Described = (typeof operations)[OperationName];
/** What operations are called here. */
export type MethodName = Described['method'];
type DescriptionOf<Name extends MethodName> = Extract<Described, { readonly method: Name }>;

/** What operations give, by what their descriptions say that they tell. */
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
/** What an operation gives. */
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

/** An operation on one key as data, by the name of its method. A touch without `options.ttlMs` is for ever. */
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

/** One key's outcome in a batch: the result or a RingraftError, in the order asked. */
export type Settled<T> = { readonly ok: true; readonly result: T } | { readonly ok: false; readonly error: Error };

export type ScanOptions = ExactOptionsOf<typeof scanning> & ScanHooks;

/** The positions `[arcStart, arcEnd)` of the ring. */
export type RingRange = { readonly arcStart: number; readonly arcEnd: number };

export type ScanItem = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision: number;
  /** Of a leaderless bucket: all values, where several stand side by side. `value` is the first of them. */
  readonly siblings?: readonly Buffer[];
  /** Milliseconds since 1970; absent: the key has no time to live. */
  readonly expiresAtMs?: number;
  /** Of a leaderless set or map, in the direct client's scans `withExpiry`. Absent: none of its members or fields has a TTL. */
  readonly memberExpiries?: MemberExpiries;
  /** The lease that the key is attached to, with the revision of its grant. Only the direct client's scans report it. */
  readonly lease?: { readonly name: Buffer; readonly revision: number };
};

/** What an index finds has its own order: by the value that is indexed, then by key. */
export type FindOptions = Omit<ScanOptions, 'gte' | 'lt' | 'withExpiry' | 'withOver'> & ExactOptionsOf<typeof finding>;

export type FoundItem = ScanItem & {
  /** In the order of the index; where nodes tell it. */
  readonly place?: Buffer;
};

export type Key = string | Uint8Array;

/**
 * A connection to one cluster. Operations are batched per turn and per node. Every write carries (client id,
 * sequence), so that a retry never applies twice. Rejections are `RingraftError`s: CONFLICT (fields.revision),
 * TIMEOUT (happened: unknown for writes that may have left), NO_LEADER, NO_QUORUM, BUSY, TOO_LARGE, BAD_REQUEST,
 * NOT_FOUND (an unknown bucket), CLOSED. A missing key is `undefined`, not an error.
 */
export type RingraftClient = Pick<KeyMethods, keyof KeyMethods> & {
  getMany(bucket: string, keys: readonly Key[], options?: ReadOptions): Promise<Settled<GetResult | undefined>[]>;
  putMany(
    bucket: string,
    pairs: readonly (readonly [key: Key, value: Key])[],
    options?: WriteOptions,
  ): Promise<Settled<PutResult>[]>;
  deleteMany(bucket: string, keys: readonly Key[], options?: WriteOptions): Promise<Settled<DeleteResult>[]>;
  /** Operations of any kind, each with an outcome of its own, in the order asked. They are not one transaction. */
  batch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]>;
  /**
   * Compare, then do, as one step: all of it or nothing, whatever shards the keys lie in. Names of buckets in the request are for keys of
   * other buckets than this one. `maxJsonBytes` is for the NATS API: the transaction is refused if the values it reads are larger in JSON.
   */
  transact(
    bucket: string,
    request: TransactionRequest,
    options?: TransactionOptions,
    maxJsonBytes?: number,
  ): Promise<TransactionResult>;
  /** What several keys held at one moment, in the order asked. */
  getTogether(
    bucket: string,
    keys: readonly Key[],
    options?: Pick<ReadOptions, 'timeoutMs'>,
  ): Promise<readonly (GetResult | undefined)[]>;
  /** Keys that a scan with these options would give. */
  count(bucket: string, options?: Omit<ScanOptions, 'keysOnly'>): Promise<number>;
  /** Ordered by key bytes over all shards. */
  scan(bucket: string, options?: ScanOptions): AsyncIterable<ScanItem>;
  /** A scan at level one of the shards in `ranges`, from this node alone. NO_LEADER or TIMEOUT if it does not serve one of them. */
  scanReplicas(
    bucket: string,
    nodeId: string,
    ranges: readonly RingRange[],
    options?: Omit<ScanOptions, 'consistency' | 'available'>,
  ): AsyncIterable<ScanItem>;
  /**
   * What an index finds, in its order: `{age: {gte: 18}}`. Each page is read at its own moment. NOT_FOUND: the bucket has no such index; BUSY:
   * it is being built.
   */
  find(bucket: string, where: Where, options?: FindOptions): AsyncIterable<FoundItem>;
  /** How many `find` would give with the same options. */
  findCount(bucket: string, where: Where, options?: FindOptions): Promise<number>;
  /** How many `find` would give before the key; undefined: the key is not among them. */
  findRank(bucket: string, where: Where, key: Key, options?: FindOptions): Promise<number | undefined>;
  /** What the cluster map says of a bucket. NOT_FOUND once a map that is new has no such bucket either. */
  bucketNamed(name: string): Promise<MapBucket>;
  /** The cluster map and the leaders known, asked anew. */
  map(timeoutMs?: number): Promise<ClusterMapAnswer>;
  /**
   * Status of one node; UNREACHABLE at once when nobody listens there. With `shardId` of that shard alone, in detail
   * (a node of an earlier version tells of all its shards, without detail).
   */
  nodeStatus(nodeId: string, timeoutMs?: number, shardId?: number): Promise<NodeStatus>;
  /**
   * Resolves once `toNode` leads the shard. WRONG_SHARD when there is no such shard, BAD_REQUEST when the node has no
   * vote in it. When the transfer could not be begun in time: NO_LEADER, BUSY or whatever stood in the way.
   */
  transferLeader(shardId: number, toNode: string, timeoutMs?: number): Promise<void>;
  /**
   * Has the node replace its replica of the shard by a new one, brought up from the leader; resolves once that has begun.
   * `nodeStatus` shows it as a voter under a new id when it is done.
   */
  rebuildReplica(shardId: number, nodeId: string, timeoutMs?: number): Promise<void>;
  /**
   * Whether replicas hold the same, of the shards that the node leads. Those in `order` it compares anew; the answer does not wait for that.
   * BAD_REQUEST from a node of an earlier version. `leaderless` is the same of leaderless copies, with `leaderlessOrder`.
   */
  comparisons(
    nodeId: string,
    timeoutMs?: number,
    order?: readonly number[],
    leaderlessOrder?: readonly number[],
  ): Promise<NodeComparisons>;
  /** Leases of a bucket in the shards that the node leads. */
  leases(nodeId: string, bucket: number, timeoutMs?: number): Promise<ListedLeases>;
  /** Has the node describe a bucket of another cluster, for a mirror of it. BAD_REQUEST from an older node. */
  inspectSource(nodeId: string, source: Mirroring, timeoutMs?: number): Promise<InspectedSource>;
  metrics(nodeId: string, timeoutMs?: number): Promise<string>;
  /** Busy keys and slow operations. BAD_REQUEST of an older node, which does not tell. */
  traffic(nodeId: string, timeoutMs?: number): Promise<NodeTraffic>;
  /** Of the cluster map that this node has. */
  mapEpoch(nodeId: string, timeoutMs?: number): Promise<number>;
  /** What whoever takes a backup asks of a node. BAD_REQUEST of an older one. */
  askForBackup(nodeId: string, request: BackupRequest, timeoutMs?: number): Promise<BackupAnswer>;
  /** One step of a forced recovery; `kvctl cluster recover` takes them in their order. */
  askForRecovery(nodeId: string, request: RecoveryRequest, timeoutMs?: number): Promise<RecoveryAnswer>;
  /** Keys as a backup has them, with their revisions and versions. Who watches the bucket is told nothing. */
  restoreMany(bucket: string, keys: readonly RestoredKey[], timeoutMs?: number): Promise<Settled<PutResult>[]>;
  /** Of a leaderless bucket: what another site has of these keys. */
  takeOverMany(bucket: string, keys: readonly TakenKey[], timeoutMs: number): Promise<Settled<void>[]>;
  /** There is one nats-server, and no cluster of them: whoever cannot reach it reaches no node. */
  readonly hasSingleServer: boolean;
  /**
   * A question or an order to the cluster's allocation manager, repeated until it answers: NO_LEADER when there is none
   * in time, TIMEOUT (happened: unknown for orders) when it was there and did not answer. An order that is refused after an
   * attempt without a response has `happened: unknown` too.
   */
  manage(request: ManagerRequest, timeoutMs?: number): Promise<ManagerAnswer>;
  /** Rejects what is in flight (CLOSED, happened: unknown for writes) and closes the connection if it owns it. */
  close(): Promise<void>;
};

/** What both doors to a bucket's keys can do. */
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
