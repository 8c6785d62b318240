/** The data and the clients that a cluster has while `growth` measures it. Each size can be changed without the others. */
import { setMaxListeners } from 'node:events';
import { type Bucket, type Store, text } from '../../src/client/sdk/index.js';
import { inPieces } from '../../src/tools/load-generator/index.js';
import type { TestCluster } from '../support/cluster.js';

export const usualSizes = {
  keys: { default: 5000, least: 1000, describe: 'small values in one bucket, and half as many deleted ones' },
  'value-bytes': { default: 20_000, least: 1, describe: 'size of each of 100 large values' },
  buckets: { default: 30, least: 1, describe: 'additional buckets, with a few keys each' },
  indexes: { default: 1, least: 1, describe: 'indexes of a bucket with 1,000 keys' },
  history: { default: 6, least: 2, describe: 'versions of each of 100 keys' },
  members: { default: 500, least: 100, describe: 'members of a set, and a fifth as many fields of a map' },
  watchers: { default: 100, least: 1, describe: 'watchers with one key each; a tenth as many share one key' },
  leases: { default: 100, least: 1, describe: 'leases, each with one key' },
  waiters: { default: 30, least: 1, describe: 'clients that wait for one lock' },
  shards: { default: 4, least: 1, describe: 'number of shards' },
};
export type Dimension = keyof typeof usualSizes;
export type Sizes = Readonly<Record<Dimension, number>>;

export const largeValues = 100;
export const indexedKeys = 1000;
export const versionedKeys = 100;
/** Renewals are rare, so they do not count as the cost of an operation. */
export const longTtl = '1h';

export const keyOf = (number: number): string => `key/${String(number).padStart(7, '0')}`;

export const times = (count: number, atOnce: number, work: (at: number) => Promise<unknown>): Promise<void> =>
  inPieces({ count, perPiece: 1, atOnce }, async (at) => void (await work(at)));

export const numbers = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at);

export function recordOf(number: number, fields: number): string {
  const indexed = Object.fromEntries(numbers(0, fields).map((field) => [`f${field}`, number]));
  return JSON.stringify({ group: number % 10, ...indexed });
}

type TextBucket = Bucket<string>;

export class World {
  readonly largeValue: string;
  private readonly ending = new AbortController();
  private readonly running: Promise<unknown>[] = [];
  private lastFresh = 0;
  /** Events that the watchers of the shared key have had. */
  sharedEvents = 0;

  /** `store` is the API under test, `administrator` changes buckets. */
  constructor(
    readonly sizes: Sizes,
    readonly cluster: TestCluster,
    readonly store: Store,
    readonly administrator: Store,
  ) {
    setMaxListeners(0, this.ending.signal);
    const words = numbers(0, Math.ceil(sizes['value-bytes'] / 6)).map((at) => ((at * 2654435761) >>> 0).toString(36));
    this.largeValue = words.join(' ').slice(0, sizes['value-bytes']);
  }

  get sharingWatchers(): number {
    return Math.ceil(this.sizes.watchers / 10);
  }

  bucket(name: string): TextBucket {
    return this.store.bucket(name, { codec: text });
  }

  /** Returns a number that no operation has used yet. */
  fresh(): number {
    return ++this.lastFresh;
  }

  async build(): Promise<void> {
    const { admin } = this.administrator;
    const { sizes } = this;
    for (const name of ['small', 'large', 'indexed', 'unique', 'locks']) await admin.createBucket(name);
    await admin.createBucket('versioned', { history: sizes.history });
    await admin.createBucket('cache', { maxBytes: 20 * sizes.keys, evict: 'lru' });
    for (const merge of ['newest', 'set', 'map', 'counter', 'flag'] as const)
      await admin.createBucket(merge, { mode: 'leaderless', merge });
    await times(sizes.buckets, 1, (at) => admin.createBucket(`further${at}`));
    await admin.createIndex('small', 'group', '$.group');
    await admin.createIndex('unique', 'f0', '$.f0', { unique: true });
    await times(sizes.indexes, 1, (at) => admin.createIndex('indexed', `f${at}`, `$.f${at}`));
    await this.fill();
    await this.attend();
  }

  private putAll(name: string, from: number, to: number, valueAt: (at: number) => string): Promise<void> {
    return inPieces({ count: to - from, perPiece: name === 'large' ? 2 : 200, atOnce: 2 }, async (first, end) => {
      await this.bucket(name).putMany(numbers(from + first, from + end).map((at) => [keyOf(at), valueAt(at)]));
    });
  }

  private async fill(): Promise<void> {
    const { sizes } = this;
    const written = Math.ceil(1.5 * sizes.keys);
    await this.putAll('small', 0, written, (at) => recordOf(at, 3));
    await inPieces({ count: written - sizes.keys, perPiece: 200, atOnce: 2 }, async (from, to) => {
      await this.bucket('small').deleteMany(numbers(sizes.keys + from, sizes.keys + to).map(keyOf));
    });
    await this.putAll('cache', 0, sizes.keys / 2, () => 'cached');
    await this.putAll('newest', 0, sizes.keys / 5, () => 'merged');
    await this.putAll('large', 0, largeValues, () => this.largeValue);
    await this.putAll('indexed', 0, indexedKeys, (at) => recordOf(at, sizes.indexes));
    await times(sizes.history, 1, (version) => this.putAll('versioned', 0, versionedKeys, () => `version ${version}`));
    await times(sizes.buckets, 4, (at) => this.putAll(`further${at}`, 0, 5, () => 'few'));
    await this.importSet('set', 'filled');
    await this.importMap('filled');
  }

  async kvctl(args: readonly string[], input?: string | Buffer): Promise<Buffer> {
    const { code, stdout, stderr } = await this.cluster.kvctl(args, input === undefined ? {} : { input });
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
    return stdout;
  }

  importSet(bucket: string, key: string): Promise<Buffer> {
    const value = numbers(0, this.sizes.members).map((at) => `m${at}`);
    return this.kvctl(['import', '-b', bucket], `${JSON.stringify({ key, value })}\n`);
  }

  importMap(key: string): Promise<void> {
    return times(Math.ceil(this.sizes.members / 5), 50, (at) => this.bucket('map').put(key, 'x', { field: `f${at}` }));
  }

  /** Starts the watchers and the leases, which stay until `end`. */
  private async attend(): Promise<void> {
    const { sizes } = this;
    await times(sizes.watchers, 20, (at) => this.watch(`watched/${at}`, () => {}));
    await times(this.sharingWatchers, 20, () => this.watch('shared', () => this.sharedEvents++));
    const locks = this.bucket('locks');
    await times(sizes.leases, 20, async (at) => {
      const lease = await locks.lease(`{w${at}}/lease`, { ttl: longTtl });
      this.ending.signal.addEventListener('abort', () => this.running.push(lease.release()));
      await locks.put(`{w${at}}/address`, 'here', { lease });
    });
  }

  /** Resolves when the watcher has caught up. */
  private watch(key: string, onPut: () => void): Promise<void> {
    const { signal } = this.ending;
    return new Promise((resolve, reject) => {
      const follow = async (): Promise<void> => {
        for await (const { type } of this.bucket('small').watch({ key, signal })) {
          if (type === 'caughtUp') resolve();
          if (type === 'put') onPut();
        }
      };
      this.running.push(follow().catch(reject));
    });
  }

  async end(): Promise<void> {
    this.ending.abort();
    await Promise.all(this.running);
  }
}
