/**
 * The small interfaces that a program's client and a node's router have in common. The options and results of their
 * methods are in `types.ts`. A function names only the members that it uses.
 *
 * Methods reject with a `RingraftError`: CONFLICT (with `fields.revision`), TIMEOUT (`happened: 'unknown'` for a write
 * that may have been sent), NO_LEADER, NO_QUORUM, BUSY, TOO_LARGE, BAD_REQUEST, NOT_FOUND (unknown bucket) or CLOSED.
 */
import type { Where } from '../indexes/index.js';
import type {
  BackupAnswer,
  BackupRequest,
  ClusterMap,
  ClusterMapAnswer,
  InspectedSource,
  ListedLeases,
  ManagerAnswer,
  ManagerRequest,
  MapBucket,
  Mirroring,
  NodeComparisons,
  NodeStatus,
  NodeTraffic,
  RecoveryAnswer,
  RecoveryRequest,
} from '../wire/index.js';
import type { TransactionOptions, TransactionRequest, TransactionResult } from './transactions/types.js';
import type {
  DeleteResult,
  FindOptions,
  FoundItem,
  GetResult,
  HistoryResult,
  Key,
  KeyFacts,
  PutResult,
  ReadOptions,
  ScanItem,
  ScanOptions,
  Settled,
  WriteOptions,
} from './types.js';

/** The basic operations on keys. A program's client has many more. A missing key is `undefined`, not an error. */
export type Keys = {
  /** A returned value is a view into the response message: copy a small value if you keep it for long. */
  get(bucket: string, key: Key, options?: ReadOptions): Promise<GetResult | undefined>;
  /** Each key is a separate operation with its own outcome, and outcomes are in request order. */
  getMany(bucket: string, keys: readonly Key[], options?: ReadOptions): Promise<Settled<GetResult | undefined>[]>;
  /** Reads a key's metadata without its value. */
  exists(bucket: string, key: Key, options?: ReadOptions): Promise<KeyFacts | undefined>;
  /** The retained versions of a key, oldest first, including deletions and expiries; undefined if there are none. */
  history(bucket: string, key: Key, options?: ReadOptions): Promise<HistoryResult | undefined>;
  put(bucket: string, key: Key, value: Key, options?: WriteOptions): Promise<PutResult>;
  delete(bucket: string, key: Key, options?: WriteOptions): Promise<DeleteResult>;
  /** Runs a transaction atomically, across any shards. Keys are in `bucket` unless the request names another bucket. */
  transact(bucket: string, request: TransactionRequest, options?: TransactionOptions): Promise<TransactionResult>;
};

/** The reads that need every shard. */
export type Ranges = {
  /** Counts the keys that a scan with these options would return. */
  count(bucket: string, options?: Omit<ScanOptions, 'keysOnly'>): Promise<number>;
  /** Iterates over the keys of all shards in byte order. */
  scan(bucket: string, options?: ScanOptions): AsyncIterable<ScanItem>;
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
};

/** The cluster map, at three degrees of freshness. */
export type ClusterMaps = {
  /** The bucket's entry in the cached map. NOT_FOUND if a fresh map has no such bucket either. */
  bucketNamed(name: string): Promise<MapBucket>;
  /** Fetches a node's copy of the cluster map, and the known leaders. */
  map(timeoutMs?: number): Promise<ClusterMapAnswer>;
  /**
   * The map with every change that was confirmed before the call, which is then also used for routing. Every answer that
   * says "exists", "not found" or "differs" must follow from it.
   *
   * While no manager responds, it is a node's copy if that `suffices`, and otherwise the call rejects with NO_LEADER. A copy
   * may describe what it has, but cannot show that something is missing or different.
   */
  latestMap(suffices?: (nodeMap: ClusterMap) => boolean, timeoutMs?: number): Promise<ClusterMap>;
};

/** The requests to the allocation manager and to single nodes. */
export type Admin = {
  /**
   * Sends a query or an admin command to the allocation manager, and retries until it responds. Rejects with NO_LEADER
   * if there is no manager in time, and with TIMEOUT (`happened: 'unknown'`) if a command got no response. A command
   * that is refused after an unanswered attempt also has `happened: 'unknown'`.
   */
  manage(request: ManagerRequest, timeoutMs?: number): Promise<ManagerAnswer>;
  /**
   * The status of one node. Rejects with UNREACHABLE at once if the node is not listening. With `shardId` it reports
   * only that shard, in detail.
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
   * leaderless replicas.
   */
  comparisons(
    nodeId: string,
    timeoutMs?: number,
    order?: readonly number[],
    leaderlessOrder?: readonly number[],
  ): Promise<NodeComparisons>;
  /** Leases of a bucket in the shards that the node leads. */
  leases(nodeId: string, bucket: number, timeoutMs?: number): Promise<ListedLeases>;
  /** Makes the node describe a bucket of another cluster, as the source for a mirror. */
  inspectSource(nodeId: string, source: Mirroring, timeoutMs?: number): Promise<InspectedSource>;
  metrics(nodeId: string, timeoutMs?: number): Promise<string>;
  /** The node's hot keys and slow operations. */
  traffic(nodeId: string, timeoutMs?: number): Promise<NodeTraffic>;
  /** The epoch of the node's cluster map. */
  mapEpoch(nodeId: string, timeoutMs?: number): Promise<number>;
  /** Sends one request of the backup protocol to a node. */
  askForBackup(nodeId: string, request: BackupRequest, timeoutMs?: number): Promise<BackupAnswer>;
  /** Runs one step of a forced recovery. `kvctl cluster recover` runs the steps in order. */
  askForRecovery(nodeId: string, request: RecoveryRequest, timeoutMs?: number): Promise<RecoveryAnswer>;
  /** Whether NATS is a single server rather than a cluster. If so, a client that cannot reach it can reach no node. */
  readonly hasSingleServer: boolean;
};

export type WithAdmin<Name extends keyof Admin = keyof Admin> = { readonly admin: Pick<Admin, Name> };

/** What it takes to inspect and change a cluster, without touching its keys. */
export type ClusterClient = ClusterMaps & WithAdmin;
