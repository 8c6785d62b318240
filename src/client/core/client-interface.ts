/** The interface of the direct client. The options and results of its methods are in `types.ts`. */

import type {
  BatchOperation,
  BatchResult,
  DeleteResult,
  FindOptions,
  FoundItem,
  GetResult,
  Key,
  PutResult,
  ReadOptions,
  RingRange,
  ScanItem,
  ScanOptions,
  Settled,
  TransactionOptions,
  TransactionRequest,
  TransactionResult,
  WriteOptions,
} from '../../protocol/calls/index.js';
import type { Where } from '../../protocol/indexes/index.js';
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
  RestoredKey,
  TakenKey,
  TransactionScope,
} from '../../protocol/wire/index.js';
import type { KeyMethods } from './key-methods.js';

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
   * It is refused if the values that it reads exceed `maxJsonBytes` in JSON. With
   * `allowedScope`, the stored outcome of a transaction over several buckets is returned only if it is within that scope.
   */
  transact(
    bucket: string,
    request: TransactionRequest,
    options?: TransactionOptions,
    maxJsonBytes?: number,
    allowedScope?: TransactionScope,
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
  /** @internal Whether the connection to NATS is up at the moment. */
  isConnected?(): boolean;
  /** @internal See the function `latestMap`. It is not part of the public type, which programs may implement. */
  latestMap?(suffices?: (nodeMap: ClusterMap) => boolean, timeoutMs?: number): Promise<ClusterMap>;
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
