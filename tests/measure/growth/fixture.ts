/** The data and the clients that a cluster has while `growth` measures it. Each size can be changed without the others. */
import { setMaxListeners } from 'node:events';
import { type Bucket, type Store, text } from '../../../src/client/sdk/index.js';
import { forEachChunk } from '../../../src/tools/load-generator/index.js';
import type { TestCluster } from '../../support/cluster.js';

export const baselineSizes = {
  keys: { default: 5000, min: 1000, description: 'small values in one bucket, and half as many deleted ones' },
  'value-bytes': { default: 20_000, min: 1, description: 'size of each of 100 large values' },
  buckets: { default: 30, min: 1, description: 'additional buckets, with a few keys each' },
  indexes: { default: 1, min: 1, description: 'indexes of a bucket with 1,000 keys' },
  history: { default: 6, min: 2, description: 'versions of each of 100 keys' },
  members: { default: 500, min: 100, description: 'members of a set, and a fifth as many fields of a map' },
  watchers: { default: 100, min: 1, description: 'watchers with one key each; a tenth as many share one key' },
  leases: { default: 100, min: 1, description: 'leases, each with one key' },
  waiters: { default: 30, min: 1, description: 'clients that wait for one lock' },
  shards: { default: 4, min: 1, description: 'number of shards' },
};
export type GrowthDimension = keyof typeof baselineSizes;
export type GrowthSizes = Readonly<Record<GrowthDimension, number>>;

export const largeValueCount = 100;
export const indexedKeys = 1000;
export const versionedKeys = 100;
/** Renewals are rare, so they do not count as the cost of an operation. */
export const longTtl = '1h';

export const keyOf = (number: number): string => `key/${String(number).padStart(7, '0')}`;

export const repeat = (count: number, concurrency: number, task: (index: number) => Promise<unknown>): Promise<void> =>
  forEachChunk({ count, chunkSize: 1, concurrency }, async (index) => void (await task(index)));

export const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, index) => from + index);

export function recordOf(number: number, fields: number): string {
  const indexedFields = Object.fromEntries(range(0, fields).map((field) => [`f${field}`, number]));
  return JSON.stringify({ group: number % 10, ...indexedFields });
}

type TextBucket = Bucket<string>;

export class GrowthFixture {
  readonly largeValue: string;
  private readonly abortController = new AbortController();
  private readonly backgroundTasks: Promise<unknown>[] = [];
  private lastUniqueNumber = 0;
  /** Events that the watchers of the shared key have had. */
  sharedEvents = 0;

  /** `store` is the API under test, `adminStore` changes buckets. */
  constructor(
    readonly sizes: GrowthSizes,
    readonly cluster: TestCluster,
    readonly store: Store,
    readonly adminStore: Store,
  ) {
    setMaxListeners(0, this.abortController.signal);
    const words = range(0, Math.ceil(sizes['value-bytes'] / 6)).map((index) =>
      ((index * 2654435761) >>> 0).toString(36),
    );
    this.largeValue = words.join(' ').slice(0, sizes['value-bytes']);
  }

  get sharingWatchers(): number {
    return Math.ceil(this.sizes.watchers / 10);
  }

  bucket(name: string): TextBucket {
    return this.store.bucket(name, { codec: text });
  }

  /** Returns a number that no operation has used yet. */
  uniqueNumber(): number {
    return ++this.lastUniqueNumber;
  }

  async build(): Promise<void> {
    const { admin } = this.adminStore;
    const { sizes } = this;
    for (const name of ['small', 'large', 'indexed', 'unique', 'locks']) await admin.createBucket(name);
    await admin.createBucket('versioned', { history: sizes.history });
    await admin.createBucket('cache', { maxBytes: 20 * sizes.keys, evict: 'lru' });
    for (const merge of ['newest', 'set', 'map', 'counter', 'flag'] as const)
      await admin.createBucket(merge, { mode: 'leaderless', merge });
    await repeat(sizes.buckets, 1, (index) => admin.createBucket(`further${index}`));
    await admin.createIndex('small', 'group', '$.group');
    await admin.createIndex('unique', 'f0', '$.f0', { unique: true });
    await repeat(sizes.indexes, 1, (index) => admin.createIndex('indexed', `f${index}`, `$.f${index}`));
    await this.fill();
    await this.startWatchersAndLeases();
  }

  private putAll(name: string, from: number, to: number, valueAt: (index: number) => string): Promise<void> {
    return forEachChunk(
      { count: to - from, chunkSize: name === 'large' ? 2 : 200, concurrency: 2 },
      async (first, end) => {
        await this.bucket(name).putMany(range(from + first, from + end).map((index) => [keyOf(index), valueAt(index)]));
      },
    );
  }

  private async fill(): Promise<void> {
    const { sizes } = this;
    const writtenCount = Math.ceil(1.5 * sizes.keys);
    await this.putAll('small', 0, writtenCount, (index) => recordOf(index, 3));
    await forEachChunk({ count: writtenCount - sizes.keys, chunkSize: 200, concurrency: 2 }, async (from, to) => {
      await this.bucket('small').deleteMany(range(sizes.keys + from, sizes.keys + to).map(keyOf));
    });
    await this.putAll('cache', 0, sizes.keys / 2, () => 'cached');
    await this.putAll('newest', 0, sizes.keys / 5, () => 'merged');
    await this.putAll('large', 0, largeValueCount, () => this.largeValue);
    await this.putAll('indexed', 0, indexedKeys, (index) => recordOf(index, sizes.indexes));
    await repeat(sizes.history, 1, (version) => this.putAll('versioned', 0, versionedKeys, () => `version ${version}`));
    await repeat(sizes.buckets, 4, (index) => this.putAll(`further${index}`, 0, 5, () => 'few'));
    await this.importSet('set', 'filled');
    await this.importMap('filled');
  }

  async kvctl(args: readonly string[], input?: string | Buffer): Promise<Buffer> {
    const { code, stdout, stderr } = await this.cluster.kvctl(args, input === undefined ? {} : { input });
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
    return stdout;
  }

  importSet(bucket: string, key: string): Promise<Buffer> {
    const value = range(0, this.sizes.members).map((index) => `m${index}`);
    return this.kvctl(['import', '-b', bucket], `${JSON.stringify({ key, value })}\n`);
  }

  importMap(key: string): Promise<void> {
    return repeat(Math.ceil(this.sizes.members / 5), 50, (index) =>
      this.bucket('map').put(key, 'x', { field: `f${index}` }),
    );
  }

  /** Starts the watchers and the leases, which stay until `end`. */
  private async startWatchersAndLeases(): Promise<void> {
    const { sizes } = this;
    await repeat(sizes.watchers, 20, (index) => this.watch(`watched/${index}`, () => {}));
    await repeat(this.sharingWatchers, 20, () => this.watch('shared', () => this.sharedEvents++));
    const locks = this.bucket('locks');
    await repeat(sizes.leases, 20, async (index) => {
      const lease = await locks.lease(`{w${index}}/lease`, { ttl: longTtl });
      this.abortController.signal.addEventListener('abort', () => this.backgroundTasks.push(lease.release()));
      await locks.put(`{w${index}}/address`, 'here', { lease });
    });
  }

  /** Resolves when the watcher has caught up. */
  private watch(key: string, onPut: () => void): Promise<void> {
    const { signal } = this.abortController;
    return new Promise((resolve, reject) => {
      const follow = async (): Promise<void> => {
        for await (const { type } of this.bucket('small').watch({ key, signal })) {
          if (type === 'caughtUp') resolve();
          if (type === 'put') onPut();
        }
      };
      this.backgroundTasks.push(follow().catch(reject));
    });
  }

  async close(): Promise<void> {
    this.abortController.abort();
    await Promise.all(this.backgroundTasks);
  }
}
