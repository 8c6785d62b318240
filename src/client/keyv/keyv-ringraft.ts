/**
 * A storage adapter for Keyv 5 and 6. It has the interface of Keyv 5, with relative TTLs, which Keyv 6 accepts too.
 * A key is stored as the prefix, the namespace, a colon, and the key that Keyv passes.
 */
import { EventEmitter } from 'node:events';
import {
  checkedOptions,
  knownOptions,
  optionKinds,
  RingraftError,
  setTimeout,
  systemClock,
  warnOfError,
} from '../../base/index.js';
import { checkBucket, escapeKey, KeySpace, openOnce, storedTtlMs, storeOption } from '../key-space/index.js';
import { connect, type Store, type StoreOptions } from '../sdk/index.js';

export type KeyvRingraftOptions = {
  /** A sharded or ordered bucket, which must exist. Default: `default`. */
  readonly bucket?: string | undefined;
  /** What all stored keys begin with, before the namespace. Default: `keyv:`. */
  readonly prefix?: string | undefined;
};

const retryDelayMs = 1000;

const acceptedOptions = knownOptions({ bucket: optionKinds.text, prefix: optionKinds.text });

/** Without a colon, no namespace is the beginning of another's keys. */
const escapeNamespace = (namespace: string): string => escapeKey(namespace).replaceAll(':', '%3a');

const sharedAdapterError = (): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    'a KeyvRingraft cannot serve Keyvs with different namespaces. Give each its own: new Keyv(new KeyvRingraft(store), { namespace })',
  );

/**
 * Keyv sets the namespace on its adapter, and no call says which Keyv makes it. So an adapter refuses a second Keyv with
 * another namespace. Adapters may share one store.
 */
export class KeyvRingraft extends EventEmitter {
  /** Keyv 5 offers `iterator` only if the dialect is that of one of its own adapters. The name has no other effect. */
  readonly opts: { dialect: string } = { dialect: 'etcd' };

  private readonly bucket: string;
  private readonly prefix: string;
  private readonly connectStore: () => Store | Promise<Store>;
  private readonly ownsStore: boolean;
  private readonly failsFast: boolean;
  private readonly pendingCalls = new Set<Promise<unknown>>();
  private connection: { readonly open: () => Promise<Store>; store?: Store; failure?: unknown };
  private isKeyv6 = false;
  private currentNamespace: string | undefined;
  /** The error listeners when the namespace was last set. Keyv 5 adds one just before it sets the namespace. */
  private listenerCountAtNamespace = Number.POSITIVE_INFINITY;
  private hasSeveralKeyvs = false;
  /** A second Keyv 6 has set no namespace, and would use that of the first. */
  private hasUnnamedKeyv = false;

  /**
   * Takes a store, which stays the program's, or what `connect` takes. The adapter then connects at its first call,
   * and closes that connection in `disconnect`. A program that passes a promise of a store must also catch its
   * rejection, or a failure to connect ends the process. With `failFast`, calls wait only for the first attempt to
   * connect. If it fails, they fail at once until an attempt in the background succeeds.
   */
  constructor(source: Store | Promise<Store> | StoreOptions | string | URL = {}, options: KeyvRingraftOptions = {}) {
    super();
    const { bucket = 'default', prefix = 'keyv:' } = checkedOptions(options, acceptedOptions);
    this.bucket = bucket;
    this.prefix = prefix;
    this.ownsStore = !storeOption.accepts(source);
    const connectOptions = this.ownsStore ? (source as StoreOptions & KeyvRingraftOptions) : undefined;
    for (const option of ['bucket', 'prefix'] as const) {
      if (connectOptions?.[option] === undefined) continue;
      const message = `the option ${option} belongs in the second argument of KeyvRingraft`;
      throw new RingraftError('BAD_REQUEST', message, { fields: { option } });
    }
    this.failsFast = connectOptions?.failFast === true;
    this.connectStore = () => (this.ownsStore ? this.connectOwnStore(source as StoreOptions) : (source as Store));
    this.connection = this.createConnection();
  }

  /** Keyv sets it. */
  get namespace(): string {
    // Keyv's type of an adapter has an optional string, which an accessor cannot express.
    return this.currentNamespace as string;
  }

  set namespace(namespace: string | undefined) {
    const listenerCount = this.listenerCount('error');
    this.hasSeveralKeyvs ||= listenerCount > this.listenerCountAtNamespace;
    this.listenerCountAtNamespace = listenerCount;
    this.hasUnnamedKeyv = false;
    if (this.hasSeveralKeyvs && namespace !== this.currentNamespace) throw sharedAdapterError();
    this.currentNamespace = namespace;
  }

  /**
   * Only Keyv 6 reads this property, once when it takes the adapter. The two versions expect different results of `deleteMany`.
   * @internal
   */
  get capabilities(): undefined {
    this.hasSeveralKeyvs ||= this.isKeyv6;
    this.hasUnnamedKeyv = this.isKeyv6 && this.currentNamespace !== undefined;
    this.isKeyv6 = true;
    return undefined;
  }

  async get<Value = string>(key: string): Promise<Value | undefined> {
    try {
      return (await this.run((space) => space.keys.get(key)))?.value as Value | undefined;
    } catch (error) {
      // Keyv 5 turns this failure into a miss, without an event of its own.
      if (!this.isKeyv6 && this.listenerCount('error') > 0) this.emit('error', error);
      throw error;
    }
  }

  async getMany<Value = string>(keys: readonly string[]): Promise<(Value | undefined)[]> {
    const entries = await this.run((space) => space.keys.getMany(keys));
    return entries.map((entry) => entry?.value as Value | undefined);
  }

  async has(key: string): Promise<boolean> {
    return (await this.run((space) => space.keys.exists(key))) !== undefined;
  }

  async hasMany(keys: readonly string[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.has(key)));
  }

  /** `ttl` is in milliseconds. Without it, the key gets the bucket's TTL, if there is one. */
  async set(key: string, value: string, ttl?: number): Promise<boolean> {
    if (ttl !== undefined && ttl < 0) await this.delete(key);
    else await this.run((space) => space.keys.put(key, value, ttl ? { ttl: storedTtlMs(ttl) } : undefined));
    return true;
  }

  /** Each entry is a separate write. Rejects if one fails. */
  async setMany(entries: readonly { key: string; value: string; ttl?: number | undefined }[]): Promise<boolean[]> {
    return Promise.all(entries.map(({ key, value, ttl }) => this.set(key, value, ttl)));
  }

  async delete(key: string): Promise<boolean> {
    return (await this.run((space) => space.keys.delete(key))).found;
  }

  /** Keyv 6 learns for each key whether it existed, and Keyv 5 whether all did. */
  async deleteMany(keys: readonly string[]): Promise<boolean | boolean[]> {
    const existed = (await this.run((space) => space.keys.deleteMany(keys))).map(({ found }) => found);
    return this.isKeyv6 ? existed : existed.every(Boolean);
  }

  /** Deletes the keys of this namespace. Without a namespace, it deletes only the keys that have none. */
  async clear(): Promise<void> {
    await this.run((space) => space.clear());
  }

  async *iterator<Value = string>(namespace = this.currentNamespace): AsyncGenerator<[string, Value], void> {
    const entries = await this.run(async (space) => space.entries(), namespace);
    for await (const { key, value } of entries) yield [key, value as Value];
  }

  /** Waits for the calls in flight and an attempt to connect, and closes the adapter's own connection. A later call connects again. */
  async disconnect(): Promise<void> {
    const { connection } = this;
    this.connection = this.createConnection();
    await Promise.allSettled(this.pendingCalls);
    if (this.ownsStore) await connection.store?.close();
  }

  private async connectOwnStore(options: StoreOptions): Promise<Store> {
    const store = await connect(options);
    return store.on('error', (error) =>
      this.listenerCount('error') > 0 ? this.emit('error', error) : warnOfError(error),
    );
  }

  private createConnection(): KeyvRingraft['connection'] {
    const connection: KeyvRingraft['connection'] = {
      open: openOnce(async () => {
        try {
          connection.store ??= await this.connectStore();
        } catch (error) {
          connection.failure = error;
          if (this.failsFast) setTimeout(() => this.retry(connection), retryDelayMs).unref();
          throw error;
        }
        await checkBucket(connection.store, this.bucket, this.prefix, 'Keyv');
        return connection.store;
      }),
    };
    return connection;
  }

  private retry(connection: KeyvRingraft['connection']): void {
    if (connection === this.connection) this.track(connection.open()).catch(() => {});
  }

  private run<T>(work: (space: KeySpace) => Promise<T>, namespace = this.currentNamespace ?? ''): Promise<T> {
    if (this.hasUnnamedKeyv) return Promise.reject(sharedAdapterError());
    const prefix = `${this.prefix}${escapeNamespace(namespace)}:`;
    const { open, store, failure } = this.connection;
    if (!this.failsFast || store !== undefined || failure === undefined)
      return this.track(open().then((opened) => work(new KeySpace(opened, this.bucket, prefix))));
    // A program that retried an immediate refusal would never let the attempt proceed.
    return new Promise((_resolve, reject) => systemClock.defer(() => reject(failure)));
  }

  private track<T>(call: Promise<T>): Promise<T> {
    this.pendingCalls.add(call);
    return call.finally(() => this.pendingCalls.delete(call));
  }
}
