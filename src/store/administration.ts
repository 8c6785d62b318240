/** What only administrators do. */
import { RingraftError, systemClock } from '../base/index.js';
import type { RingraftClient } from '../client/index.js';
import { askBuckets, createUniqueIndex, orderBucket, type ShownBucket, shownBucket } from '../management/index.js';
import { type Duration, millisecondsOf } from './options.js';

/** `auto` is `s3fifo`. */
type Policy = 'lru' | 'lfu' | 'fifo' | 's3fifo' | 'tinylfu' | 'auto' | 'none';

export type BucketSettings = {
  /**
   * What goes before when they cannot go together: `consistent` or `available`. A `leaderless` bucket is always writable, and its values
   * merge; it is created so, and stays so.
   */
  readonly mode?: 'consistent' | 'available' | 'leaderless';
  /** Of reads that ask for no level; not of a leaderless bucket. */
  readonly defaultLevel?: 'linearizable' | 'lease' | 'quorum' | 'one';
  /** Of values written without one; 0: they stay. */
  readonly ttl?: Duration;
  readonly maxValueBytes?: number;
  /** Fraction of the cache of values that is its own. */
  readonly cacheShare?: number;
  /** By which values leave that part of the cache; `none`: as they leave the common one. */
  readonly cacheEvict?: Policy;
  /** What its keys, values and versions may take together; 0: there is no bound. Not of a leaderless bucket. */
  readonly maxBytes?: number;
  /** By which keys go where it is full; `none`: writes that add are refused with BUCKET_FULL. */
  readonly evict?: Policy;
  /** How many versions of a value are kept, the newest included: 1 to 64. Not of a leaderless bucket. */
  readonly history?: number;
  /** Whether each change is published, for whoever listens on NATS; not of a leaderless bucket. */
  readonly announce?: boolean;
  /** Of a leaderless bucket: what becomes of values that were written without knowing of one another. It stays as it was created. */
  readonly merge?: 'siblings' | 'newest' | 'counter' | 'set' | 'flag' | 'map';
  /** Of a leaderless bucket: nodes that have a write before it is answered. */
  readonly writeQuorum?: number;
  /** Of a leaderless bucket: nodes that answer a read. */
  readonly readQuorum?: number;
  /** Of a leaderless bucket: with fewer of a key's own replicas there is an error. */
  readonly strict?: boolean;
};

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

export type IndexOptions = {
  /** A value is to be that of one key. Resolves once it is; NOT_UNIQUE names keys that have the same. */
  readonly unique?: boolean;
  /** Ends the waiting; the index stays, and to ask again goes on. */
  readonly signal?: AbortSignal;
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

  async buckets(): Promise<BucketInfo[]> {
    const { buckets } = await askBuckets(this.client, this.timeoutMs);
    return buckets.map(shownBucket).map(infoOf);
  }

  /** CONFLICT when there is one of that name. */
  async createBucket(name: string, settings: BucketSettings = {}): Promise<BucketInfo> {
    return this.order('createBucket', name, settings);
  }

  /** Settings that are not named stay. */
  async changeBucket(name: string, settings: BucketSettings): Promise<BucketInfo> {
    return this.order('configureBucket', name, settings);
  }

  /** With all it holds, for good. */
  async removeBucket(name: string): Promise<void> {
    await orderBucket(this.client, { op: 'removeBucket', name }, this.timeoutMs);
  }

  /**
   * From now on `find` knows the bucket's entries by what `on` leads to: `$.email` in values that are JSON, or `key:2`, the second part of keys
   * between `/` or `.`. It is built in the background; until then `find` rejects with BUSY.
   */
  async createIndex(bucket: string, name: string, on: string, options: IndexOptions = {}): Promise<void> {
    const { client, timeoutMs } = this;
    const order = { name: bucket, index: name, on };
    if (options.unique !== true) {
      await orderBucket(client, { op: 'createIndex', ...order }, timeoutMs);
      return;
    }
    const { signal = new AbortController().signal } = options;
    await createUniqueIndex(client, order, { clock: systemClock, signal, timeoutMs });
    signal.throwIfAborted();
  }

  async dropIndex(bucket: string, name: string): Promise<void> {
    await orderBucket(this.client, { op: 'dropIndex', name: bucket, index: name }, this.timeoutMs);
  }

  private async order(
    op: 'createBucket' | 'configureBucket',
    name: string,
    { ttl, ...settings }: BucketSettings,
  ): Promise<BucketInfo> {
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
