/** `Store`: a program's connection to one cluster. */

import {
  type Clock,
  checkArgument,
  checkedOptions,
  knownOptions,
  optionKind,
  optionKinds,
  refusedOption,
  systemClock,
  systemRandom,
} from '../../base/index.js';
import { copyIfBytes } from '../../protocol/calls/index.js';
import type { WatchClient } from '../api/index.js';
import type { KeyClient } from '../core/index.js';
import {
  addErrorContext,
  type ClusterIdentity,
  type FailFast,
  type StoreEventMap,
  type StoreLifetime,
  type StoreState,
  startIfConnected,
} from '../core/index.js';
import type { DirectClient } from '../direct/index.js';
import { adminRequiredError, type BucketInfo, StoreAdministration } from './administration.js';
import { Bucket } from './bucket.js';
import { bytes, type Codec, json, text } from './codecs.js';
import { type EnsureBucketOptions, ensureBucket } from './ensure-bucket.js';
import { transact } from './transact.js';
import type { Transacting } from './transacting.js';
import type { TransactionCallOptions } from './transaction-options.js';

export type StoreDeps = {
  readonly cluster: string;
  readonly clusterId?: () => string | undefined;
  readonly keyClient: KeyClient;
  /** The same client as `keys`, if this user has an administrator's permissions. */
  readonly client: DirectClient | undefined;
  readonly watcher: WatchClient;
  readonly timeoutMs: number;
  /** Whether the program has set no timeout. */
  readonly hasDefaultTimeout?: boolean | undefined;
  readonly lifetime?: StoreLifetime | undefined;
  readonly failFast?: FailFast | undefined;
  readonly close: () => Promise<void>;
};

const hasFunction = (value: unknown, name: keyof Codec<unknown>): boolean =>
  typeof (value as Partial<Codec<unknown>> | null)?.[name] === 'function';

/** A bucket that is only read, or only written, needs only one of the two functions. */
const codec = optionKind<Codec<never>>(
  'a codec with encode and decode, such as text or json()',
  (value) => hasFunction(value, 'encode') || hasFunction(value, 'decode'),
);

/**
 * Binds a codec's methods, because a bucket passes `encode` on as a function and a user's class needs its `this`. What a
 * user's codec returns is copied, since it may encode every key and value into one buffer.
 */
const bindCodec = (userCodec: Codec<unknown>): Codec<unknown> =>
  userCodec === bytes || userCodec === json()
    ? userCodec
    : {
        encode: (value) => copyIfBytes(userCodec.encode(value)),
        decode: (storedBytes) => userCodec.decode(storedBytes),
      };

/** @visibleForTesting */
export const bucketOptions = knownOptions({
  codec,
  keys: codec,
  encode: refusedOption('is part of a codec: pass { codec }'),
});

const adminMethods = [
  'buckets',
  'createBucket',
  'changeBucket',
  'removeBucket',
  'createIndex',
  'dropIndex',
  'map',
  'nodeStatus',
  'transferLeader',
  'rebuildReplica',
  'metrics',
  'manage',
] as const;

function refuseWhileDisconnected(admin: StoreAdministration, failFast: FailFast): void {
  const methods = admin as Record<(typeof adminMethods)[number], (...args: never[]) => Promise<unknown>>;
  for (const name of adminMethods) {
    const method = methods[name];
    methods[name] = (...args) => failFast.start(() => method.apply(admin, args));
  }
}

export class Store {
  static {
    const contextOf = ({ deps }: Store) => ({ events: deps.lifetime?.events });
    addErrorContext(Store.prototype, ['transact'], contextOf, 0);
    addErrorContext(Store.prototype, ['ensureBucket'], contextOf);
  }

  /** @internal */
  constructor(private readonly deps: StoreDeps) {}

  private get clock(): Clock {
    return this.deps.lifetime ?? systemClock;
  }

  private readonly clusterIdentity = (): ClusterIdentity => ({ name: this.deps.cluster, id: this.deps.clusterId?.() });

  get cluster(): string {
    return this.deps.cluster;
  }

  /** The state of the connection to NATS. It says nothing about the nodes. */
  get state(): StoreState {
    return this.deps.lifetime?.events.state ?? 'connected';
  }

  /**
   * Adds a listener. `state` reports each change of `store.state`. `error` reports the failures that no caller awaits:
   * of the connection, watches, local replicas, leases and callbacks. Without a listener they are process warnings.
   */
  on<Name extends keyof StoreEventMap>(event: Name, listener: (value: StoreEventMap[Name]) => unknown): this {
    this.deps.lifetime?.events.on(event, listener);
    return this;
  }

  /** Removes a listener. */
  off<Name extends keyof StoreEventMap>(event: Name, listener: (value: StoreEventMap[Name]) => unknown): this {
    this.deps.lifetime?.events.off(event, listener);
    return this;
  }

  /**
   * Opens a bucket without a request. If it does not exist, the first call fails. By default, values are bytes and keys
   * are text.
   */
  bucket(name: string): Bucket<Buffer, string | Uint8Array>;
  bucket<Key>(
    name: string,
    options: { readonly keys: Codec<Key>; readonly codec?: undefined },
  ): Bucket<Buffer, string | Uint8Array, Key>;
  bucket<Read, Write = Read>(name: string, options: { readonly codec: Codec<Read, Write> }): Bucket<Read, Write>;
  bucket<Read, Write, Key>(
    name: string,
    options: { readonly codec: Codec<Read, Write>; readonly keys: Codec<Key> },
  ): Bucket<Read, Write, Key>;
  bucket(name: string, options: object = {}): unknown {
    checkArgument('the name of a bucket', name, optionKinds.text);
    const codecs: { readonly codec?: Codec<unknown>; readonly keys?: Codec<unknown> } = checkedOptions(
      options,
      bucketOptions,
    );
    const { keyClient, watcher, timeoutMs, hasDefaultTimeout, lifetime, failFast } = this.deps;
    const valueCodec = bindCodec(codecs.codec ?? (bytes as Codec<unknown>));
    const keyCodec = bindCodec(codecs.keys ?? (text as Codec<unknown>));
    const { clusterIdentity } = this;
    return new Bucket(name, {
      clusterIdentity,
      keyClient,
      watcher,
      timeoutMs,
      hasDefaultTimeout,
      lifetime,
      failFast,
      valueCodec,
      keyCodec,
    });
  }

  /**
   * Runs a function as one optimistic transaction over any buckets of this cluster. Its writes commit atomically if
   * nothing that it read has changed. On a conflict the function runs again until the timeout, so it must have no side
   * effects outside the transaction. A store's transactions and updates that read and write one key take turns.
   *
   * With a `requestId` it commits once, and a repeated call returns the first result, provided that the function begins
   * with the same key.
   */
  transact<T>(work: (transaction: Transacting) => Promise<T>, options: TransactionCallOptions = {}): Promise<T> {
    const { keyClient, timeoutMs, hasDefaultTimeout, lifetime } = this.deps;
    const events = lifetime?.events;
    const deps = { clock: this.clock, random: systemRandom, keyClient, timeoutMs, hasDefaultTimeout, events };
    return transact({ ...deps, clusterIdentity: this.clusterIdentity() }, work, options);
  }

  /**
   * Makes sure that a bucket exists with these settings and indexes. Every instance of a program may call it at its
   * start. An administrator's login creates what is missing; with an application's, something missing is DENIED. Nothing
   * is ever changed or removed: a setting or index that differs is a CONFLICT.
   */
  ensureBucket(name: string, options: EnsureBucketOptions = {}): Promise<BucketInfo> {
    return startIfConnected(this.deps.failFast, () => ensureBucket({ ...this.deps, clock: this.clock }, name, options));
  }

  /**
   * The admin API for buckets, nodes and the cluster. Throws DENIED for a user with only an application's permissions.
   */
  get admin(): StoreAdministration {
    const { client, timeoutMs, failFast } = this.deps;
    if (client === undefined) throw adminRequiredError();
    const admin = new StoreAdministration(client, timeoutMs, this.clock);
    if (failFast !== undefined) refuseWhileDisconnected(admin, failFast);
    addErrorContext(admin, adminMethods, () => ({ events: this.deps.lifetime?.events }));
    return admin;
  }

  /**
   * Closes the connection. Writes that had to wait, for example for their key, first get up to 2 s to finish. Calls that
   * are then in flight fail with CLOSED. A lock or lease that is still held has its `signal` aborted, and expires after its TTL.
   */
  close(): Promise<void> {
    return this.deps.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
