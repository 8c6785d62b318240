/** What only administrators do. */
import {
  checkedOptions,
  type ExactOptionsOf,
  knownOptions,
  type OptionsOf,
  oneOf,
  optionKinds,
  RingraftError,
  refuseOptions,
  systemClock,
} from '../../base/index.js';
import { askBuckets, createUniqueIndex, orderBucket, type ShownBucket, shownBucket } from '../admin/index.js';
import type { RingraftClient } from '../direct/index.js';
import { unlessAborted } from './aborting.js';
import { duration, millisecondsOf } from './options.js';

const { flag, number, text, signal, unused } = optionKinds;

/** `auto` is `s3fifo`. */
const policy = oneOf(['lru', 'lfu', 'fifo', 's3fifo', 'tinylfu', 'auto', 'none']);

const bucketSettings = {
  /**
   * What goes before when they cannot go together: `consistent` or `available`. A `leaderless` bucket is always writable, and its values
   * merge; it is created so, and stays so.
   */
  mode: oneOf(['consistent', 'available', 'leaderless']),
  /** Of reads that ask for no level; not of a leaderless bucket. */
  defaultLevel: oneOf(['linearizable', 'lease', 'quorum', 'one']),
  /** Of values written without one; 0: they stay. */
  ttl: duration,
  maxValueBytes: number,
  /** Fraction of the cache of values that is its own. */
  cacheShare: number,
  /** By which values leave that part of the cache; `none`: as they leave the common one. */
  cacheEvict: policy,
  /** What its keys, values and versions may take together; 0: there is no bound. Not of a leaderless bucket. */
  maxBytes: number,
  /** By which keys go where it is full; `none`: writes that add are refused with BUCKET_FULL. */
  evict: policy,
  /** How many versions of a value are kept, the newest included: 1 to 64. Not of a leaderless bucket. */
  history: number,
  /** Whether each change is published, for whoever listens on NATS; not of a leaderless bucket. */
  announce: flag,
  /** Of a leaderless bucket: what becomes of values that were written without knowing of one another. It stays as it was created. */
  merge: oneOf(['siblings', 'newest', 'counter', 'set', 'flag', 'map']),
  /** Of a leaderless bucket: nodes that have a write before it is answered. */
  writeQuorum: number,
  /** Of a leaderless bucket: nodes that answer a read. */
  readQuorum: number,
  /** Of a leaderless bucket: with fewer of a key's own replicas there is an error. */
  strict: flag,
};

export type BucketSettings = ExactOptionsOf<typeof bucketSettings>;

type OfCaches = 'cacheEvict' | 'maxBytes' | 'evict';
type OfLeaderless = 'merge' | 'writeQuorum' | 'readQuorum' | 'strict';

/** What a bucket can be asked for beside keys. */
export type IndexInfo = {
  readonly name: string;
  /** Such as `$.email`. */
  readonly on: string;
  /** A value is that of one key; false: it is to be, and not all are compared yet. Absent: several keys may have it. */
  readonly unique?: boolean;
};

const indexOptions = {
  /** No two keys may have the same value. Resolves once that holds; NOT_UNIQUE names keys that share a value. */
  unique: flag,
  /** Ends the waiting: the call rejects with the signal's reason. The index stays, and a second call continues. */
  signal,
};

export type IndexOptions = OptionsOf<typeof indexOptions>;

export const knownAdministration = {
  /** The `BucketInfo` of a bucket can be given back with changes, so its `name`, `ttlMs` and `mirror` are taken too. */
  settings: knownOptions(
    { ...bucketSettings, name: { ...text, isUnused: true }, ttlMs: { ...number, isUnused: true }, mirror: unused },
    'setting',
  ),
  index: knownOptions(indexOptions),
};

export type BucketInfo = Required<Omit<BucketSettings, 'ttl' | 'history' | OfCaches | OfLeaderless>> &
  Pick<BucketSettings, 'history' | OfCaches | OfLeaderless> & {
    readonly name: string;
    readonly ttlMs: number;
    /** Absent where there are none. */
    readonly indexes?: readonly IndexInfo[];
  };

type Passed = 'map' | 'nodeStatus' | 'transferLeader' | 'rebuildReplica' | 'metrics' | 'manage';

/** The cluster map, questions to nodes and orders to the manager are those of the direct client. */
export class StoreAdministration implements Pick<RingraftClient, Passed> {
  readonly map: RingraftClient['map'];
  readonly nodeStatus: RingraftClient['nodeStatus'];
  readonly transferLeader: RingraftClient['transferLeader'];
  readonly rebuildReplica: RingraftClient['rebuildReplica'];
  readonly metrics: RingraftClient['metrics'];
  readonly manage: RingraftClient['manage'];

  constructor(
    private readonly client: RingraftClient,
    private readonly timeoutMs: number,
  ) {
    this.map = client.map.bind(client);
    this.nodeStatus = client.nodeStatus.bind(client);
    this.transferLeader = client.transferLeader.bind(client);
    this.rebuildReplica = client.rebuildReplica.bind(client);
    this.metrics = client.metrics.bind(client);
    this.manage = client.manage.bind(client);
  }

  async buckets(...surplus: []): Promise<BucketInfo[]> {
    refuseOptions('buckets', surplus);
    const { buckets } = await askBuckets(this.client, this.timeoutMs);
    return buckets.map(shownBucket).map(infoOf);
  }

  /** CONFLICT when there is one of that name. */
  async createBucket(name: string, settings: BucketSettings = {}, ...surplus: []): Promise<BucketInfo> {
    refuseOptions('createBucket', surplus);
    return this.order('createBucket', name, settings);
  }

  /** Settings that are not named stay. */
  async changeBucket(name: string, settings: BucketSettings, ...surplus: []): Promise<BucketInfo> {
    refuseOptions('changeBucket', surplus);
    return this.order('configureBucket', name, settings);
  }

  /** With all it holds, for good. */
  async removeBucket(name: string, ...surplus: []): Promise<void> {
    refuseOptions('removeBucket', surplus);
    await orderBucket(this.client, { op: 'removeBucket', name }, this.timeoutMs);
  }

  /**
   * From now on `find` knows the bucket's entries by what `on` leads to: `$.email` in values that are JSON, or `key:2`, the second part of keys
   * between `/` or `.`. It is built in the background; until then `find` rejects with BUSY.
   */
  async createIndex(bucket: string, name: string, on: string, options: IndexOptions = {}): Promise<void> {
    const { client, timeoutMs } = this;
    const order = { name: bucket, index: name, on };
    const { unique = false, signal = new AbortController().signal } = checkedOptions(
      options,
      knownAdministration.index,
    );
    const create = (): Promise<unknown> =>
      unique
        ? createUniqueIndex(client, order, { clock: systemClock, signal, timeoutMs })
        : orderBucket(client, { op: 'createIndex', ...order }, timeoutMs);
    await unlessAborted(signal, 'unknown', create).finally(() => signal.throwIfAborted());
  }

  async dropIndex(bucket: string, name: string, ...surplus: []): Promise<void> {
    refuseOptions('dropIndex', surplus);
    await orderBucket(this.client, { op: 'dropIndex', name: bucket, index: name }, this.timeoutMs);
  }

  private async order(
    op: 'createBucket' | 'configureBucket',
    name: string,
    given: BucketSettings & Partial<Pick<BucketInfo, 'name' | 'ttlMs'>>,
  ): Promise<BucketInfo> {
    const { ttl, name: named = name, ...settings } = checkedOptions(given, knownAdministration.settings);
    if (named !== name) {
      const message = `the setting name is ${JSON.stringify(named)}, and the bucket is ${JSON.stringify(name)}: leave it out`;
      throw new RingraftError('BAD_REQUEST', message, { fields: { setting: 'name' } });
    }
    const ttlMs = ttl === undefined ? {} : { ttlMs: millisecondsOf(ttl) };
    const { bucket } = await orderBucket(this.client, { op, name, ...settings, ...ttlMs }, this.timeoutMs);
    return infoOf(shownBucket(bucket));
  }
}

const infoOf = ({ id: _id, ...info }: ShownBucket): BucketInfo => info;

export const noAdministrator = (): RingraftError =>
  new RingraftError(
    'DENIED',
    'this user has the rights of an application; administration needs those of an administrator',
  );
