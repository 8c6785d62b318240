/** The SDK's admin API (`store.admin`): buckets, indexes and the cluster. */
import {
  type Clock,
  checkedOptions,
  type ExactOptionsOf,
  knownOptions,
  type OptionsOf,
  objectOption,
  oneOf,
  optionKinds,
  optionsIgnoredBy,
  orNull,
  RingraftError,
  refuseExtraOptions,
} from '../../base/index.js';
import { type Admin, abortableScanOptions, CallDeadline, type ClusterClient } from '../../protocol/calls/index.js';
import {
  type BucketKind,
  bucketKindOf,
  bucketKinds,
  type ClusterMapAnswer,
  createBucketIfMissing,
  createUniqueIndex,
  fetchBuckets,
  type IndexClient,
  type MapBucket,
  type NodeStatus,
  type RequestedBucketSettings,
  runBucketCommand,
  type ShownBucket,
  toBucketDescription,
} from '../../router/admin-tasks/index.js';
import { unlessAborted } from './aborting.js';
import { duration, millisecondsOf } from './options.js';

const { flag, number, text, signal, unused } = optionKinds;

/** The eviction policies. `auto` means `s3fifo`. */
const policy = oneOf(['lru', 'lfu', 'fifo', 's3fifo', 'tinylfu', 'auto', 'none']);

const bucketSettings = {
  /**
   * How writes are ordered, which cannot be changed later. A `sharded` bucket, the default, spreads its keys over all
   * shards. An `ordered` one is in one shard, and has one sequence of revisions. A `leaderless` one is always writable,
   * and merges concurrent writes.
   */
  kind: oneOf(bucketKinds),
  /** Whether reads prefer consistency or availability when a shard has no leader. Not for leaderless buckets. */
  mode: oneOf(['consistent', 'available']),
  /** The consistency level of reads that specify none. Not for leaderless buckets. */
  defaultLevel: oneOf(['linearizable', 'lease', 'quorum', 'one']),
  /** The TTL of keys that are written without one. With 0 they do not expire. */
  ttl: duration,
  maxValueBytes: number,
  /** The fraction of the value cache that is reserved for this bucket. */
  cacheShare: number,
  /** The eviction policy of the bucket's share of the cache. `none` uses the policy of the shared cache. */
  cacheEvict: policy,
  /** The quota for keys, values and versions together; 0 means no quota. Not for leaderless buckets. */
  maxBytes: number,
  /** The eviction policy when the bucket reaches its quota. With `none`, writes that add data fail with BUCKET_FULL. */
  evict: policy,
  /** The number of versions kept per key, including the newest: 1 to 64. Not for leaderless buckets. */
  history: number,
  /** Ordered buckets: how long the marker of an expired key is kept, in milliseconds. 0 means the default. */
  markerTtlMs: number,
  /** Whether each change is published on a NATS subject. Not for leaderless buckets. */
  announce: flag,
  /** What the bucket is for. An empty text removes it. */
  description: text,
  /** Names and texts for your own use. An empty object removes them. */
  metadata: objectOption<Readonly<Record<string, string>>>(),
  /**
   * Leaderless buckets: how concurrent writes merge (the CRDT type). `newest` is last write wins. It cannot be changed
   * later.
   */
  merge: oneOf(['siblings', 'newest', 'counter', 'set', 'flag', 'map']),
  /** Leaderless buckets: the number of nodes that must have a write before it is acknowledged. */
  writeQuorum: number,
  /** Leaderless buckets: the number of nodes that must respond to a read. */
  readQuorum: number,
  /** Leaderless buckets: use a strict quorum, so an operation fails if too few of the key's own replicas take part. */
  strict: flag,
} satisfies Record<
  | Exclude<keyof ShownBucket, 'id' | 'name' | 'indexes' | 'mirror' | 'ordered' | 'ttlMs' | 'ringTag' | 'createdAtMs'>
  | 'ttl'
  | 'kind',
  unknown
>;

export type BucketSettings = ExactOptionsOf<typeof bucketSettings>;

/** A secondary index of a bucket. */
export type IndexInfo = {
  readonly name: string;
  /** The indexed part of the value or key, such as `$.email`. */
  readonly on: string;
  /**
   * True: no two keys share a value. False: uniqueness is requested but not yet verified. Absent: the index is not
   * unique.
   */
  readonly unique?: boolean;
};

const indexOptions = {
  /**
   * No two keys may have the same value. Resolves once that holds; NOT_UNIQUE names keys that share a value. The store's
   * timeout limits only the time in which the creation makes no progress.
   */
  unique: orNull(flag),
  /**
   * Aborts the wait, and the call rejects with the signal's reason. The index is not dropped, and a second call waits
   * for it again.
   */
  signal,
};

export type IndexOptions = OptionsOf<typeof indexOptions>;

const createOptionKinds = {
  /**
   * Resolves with the existing bucket, if there is one and it has the given settings. Settings that are left out are not
   * compared. If one differs, the call rejects with CONFLICT and changes nothing.
   */
  ifMissing: flag,
};

export type CreateBucketOptions = BucketSettings & OptionsOf<typeof createOptionKinds>;

/** A modified `BucketInfo` can be passed back as settings, so its `name`, `ttlMs` and `mirror` are accepted too. */
export const acceptedSettings = {
  ...bucketSettings,
  name: { ...text, isUnused: true },
  ttlMs: { ...number, isUnused: true },
  mirror: unused,
};

const acceptedAdminOptions = {
  settings: knownOptions(acceptedSettings, 'setting'),
  create: knownOptions({ ...acceptedSettings, ...createOptionKinds }, 'setting'),
  /** An `IndexInfo` can be passed as the options. */
  index: knownOptions({ ...optionsIgnoredBy('createIndex', ['bucket', 'name', 'on', 'timeout']), ...indexOptions }),
};

/** A bucket with its settings. Those that do not apply to its kind are absent. */
export type BucketInfo = Omit<BucketSettings, 'ttl'> &
  Required<Pick<BucketSettings, 'kind' | 'defaultLevel' | 'maxValueBytes' | 'cacheShare' | 'announce'>> & {
    readonly name: string;
    readonly ttlMs: number;
    /** Absent if the bucket has no indexes. */
    readonly indexes?: readonly IndexInfo[];
  };

/** The admin API. The methods for the cluster map, nodes and the manager are those of the direct client. */
export class StoreAdministration {
  /** Fetches the cluster map and the known leaders. */
  readonly map: (timeoutMs?: number) => Promise<ClusterMapAnswer>;
  /** The status of one node. Rejects with UNREACHABLE at once if the node is not listening. */
  readonly nodeStatus: (nodeId: string, timeoutMs?: number) => Promise<NodeStatus>;
  /** The metrics of one node, in the text format of Prometheus. */
  readonly metrics: (nodeId: string, timeoutMs?: number) => Promise<string>;
  /** @internal */
  readonly transferLeader: Admin['transferLeader'];
  /** @internal */
  readonly rebuildReplica: Admin['rebuildReplica'];
  /** @internal */
  readonly manage: Admin['manage'];

  /** @internal */
  constructor(
    private readonly client: ClusterClient & IndexClient,
    private readonly timeoutMs: number,
    private readonly clock: Clock,
  ) {
    this.map = client.map;
    this.nodeStatus = client.admin.nodeStatus.bind(client.admin);
    this.transferLeader = client.admin.transferLeader.bind(client.admin);
    this.rebuildReplica = client.admin.rebuildReplica.bind(client.admin);
    this.metrics = client.admin.metrics.bind(client.admin);
    this.manage = client.admin.manage.bind(client.admin);
  }

  async buckets(...extraArgs: []): Promise<BucketInfo[]> {
    refuseExtraOptions('buckets', extraArgs);
    const { buckets } = await fetchBuckets(this.client, this.timeoutMs);
    return buckets.map(toBucketInfo);
  }

  /** Creates a bucket. Rejects with CONFLICT if one of that name exists, unless `ifMissing` is set. */
  async createBucket(name: string, options: CreateBucketOptions = {}, ...extraArgs: []): Promise<BucketInfo> {
    refuseExtraOptions('createBucket', extraArgs);
    const { ifMissing, ...sdkSettings } = checkedOptions(options, acceptedAdminOptions.create);
    const { settings, kind } = toBucketRequest(name, sdkSettings);
    const { client, clock, timeoutMs } = this;
    const { bucket } = await (ifMissing === true
      ? createBucketIfMissing(client, name, settings, new CallDeadline(clock, timeoutMs), kind)
      : runBucketCommand(client, { op: 'createBucket', name, ...settings }, timeoutMs));
    return toBucketInfo(bucket);
  }

  /** Changes the given settings and keeps the rest. */
  async changeBucket(name: string, settings: BucketSettings, ...extraArgs: []): Promise<BucketInfo> {
    refuseExtraOptions('changeBucket', extraArgs);
    const { settings: requested, kind } = toBucketRequest(name, settings);
    const deadline = new CallDeadline(this.clock, this.timeoutMs);
    // No setting stands for `sharded`, so the manager could not refuse it.
    if (kind === 'sharded') await this.refuseOtherKind(name, kind).catch(deadline.rethrowWithCallTimeout);
    const command = { op: 'configureBucket', name, ...requested } as const;
    const { bucket } = await runBucketCommand(this.client, command, deadline.remainingMs());
    return toBucketInfo(bucket);
  }

  private async refuseOtherKind(name: string, kind: BucketKind): Promise<void> {
    const { buckets } = await fetchBuckets(this.client, this.timeoutMs);
    const bucket = buckets.find((candidate) => candidate.name === name);
    if (bucket === undefined || bucketKindOf(bucket) === kind) return;
    const message = `bucket ${name} is ${bucketKindOf(bucket)}, and its kind cannot be changed. Create another bucket`;
    throw new RingraftError('BAD_REQUEST', message, { fields: { setting: 'kind' } });
  }

  /** Removes the bucket and all its data permanently. */
  async removeBucket(name: string, ...extraArgs: []): Promise<void> {
    refuseExtraOptions('removeBucket', extraArgs);
    await runBucketCommand(this.client, { op: 'removeBucket', name }, this.timeoutMs);
  }

  /**
   * Creates a secondary index for `find`. `on` selects what is indexed: `$.email` is a field of JSON values, and
   * `key:2` is the second part of the key, split at `/` or `.`. The index is built in the background, and until then
   * `find` rejects with BUSY. It succeeds if the index exists with the same `on`, so every instance of a program may call
   * it. With another `on` it rejects with CONFLICT.
   */
  async createIndex(bucket: string, name: string, on: string, options: IndexOptions = {}): Promise<void> {
    const { timeoutMs } = this;
    const command = { name: bucket, index: name, on };
    const { unique = false, signal = new AbortController().signal } = checkedOptions(
      options,
      acceptedAdminOptions.index,
    );
    const client = abortableClient(this.client, signal);
    const create = (): Promise<unknown> =>
      unique
        ? createUniqueIndex(client, command, { clock: this.clock, signal, timeoutMs })
        : runBucketCommand(client, { op: 'createIndex', ...command }, timeoutMs);
    await unlessAborted(signal, 'unknown', create).finally(() => signal.throwIfAborted());
  }

  async dropIndex(bucket: string, name: string, ...extraArgs: []): Promise<void> {
    refuseExtraOptions('dropIndex', extraArgs);
    await runBucketCommand(this.client, { op: 'dropIndex', name: bucket, index: name }, this.timeoutMs);
  }
}

/** The calls that create an index. None sends a request after the signal is aborted. */
function abortableClient(client: IndexClient, signal: AbortSignal): IndexClient {
  const hooks: object = abortableScanOptions(signal);
  return {
    admin: {
      manage: (request, timeoutMs) => client.admin.manage({ ...request, ...hooks }, timeoutMs),
      nodeStatus: (...args) => unlessAborted(signal, 'no', () => client.admin.nodeStatus(...args)),
    },
    find: (bucket, where, options) => client.find(bucket, where, { ...options, ...hooks }),
    get: (bucket, key, options) => client.get(bucket, key, { ...options, ...hooks }),
    bucketNamed: (name) => unlessAborted(signal, 'no', () => client.bucketNamed(name)),
  };
}

type GivenSettings = BucketSettings & Partial<Pick<BucketInfo, 'name' | 'ttlMs'>>;

/** The settings of an admin command, and the kind if the program has named one. */
export type BucketRequest = { readonly settings: RequestedBucketSettings; readonly kind: BucketKind | undefined };

/** Converts the SDK's settings. Throws BAD_REQUEST. */
export function toBucketRequest(name: string, sdkSettings: GivenSettings): BucketRequest {
  const {
    ttl,
    kind,
    name: settingsName = name,
    ...settings
  } = checkedOptions(sdkSettings, acceptedAdminOptions.settings);
  if (settingsName !== name) {
    const message = `the setting name is ${JSON.stringify(settingsName)}, but the bucket is named ${JSON.stringify(name)}; omit the setting`;
    throw new RingraftError('BAD_REQUEST', message, { fields: { setting: 'name' } });
  }
  if (kind === 'leaderless' && settings.mode !== undefined) {
    const message = `the setting kind: 'leaderless' cannot be combined with mode: '${settings.mode}'. Leave one of them out`;
    throw new RingraftError('BAD_REQUEST', message, { fields: { setting: 'kind' } });
  }
  return {
    kind,
    settings: {
      ...settings,
      ...(settings.metadata && { metadata: { ...settings.metadata } }),
      ...(ttl !== undefined && { ttlMs: millisecondsOf(ttl) }),
      ...(kind === 'ordered' && { ordered: true }),
      ...(kind === 'leaderless' && { mode: kind }),
    },
  };
}

export function toBucketInfo(bucket: MapBucket): BucketInfo {
  const { id: _id, ringTag: _tag, createdAtMs: _at, ordered: _ordered, mode, ...info } = toBucketDescription(bucket);
  return { ...info, kind: bucketKindOf(bucket), ...(mode !== 'leaderless' && { mode }) };
}

export const adminRequiredError = (): RingraftError =>
  new RingraftError(
    'DENIED',
    "administration requires an administrator's login, but this client has an application's login",
  );
