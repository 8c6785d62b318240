/** `Store`: a program's connection to one cluster. */

import {
  type Clock,
  checkArgument,
  checkedOptions,
  lenientOptions,
  optionKind,
  optionKinds,
  refused,
  systemClock,
  systemRandom,
} from '../../base/index.js';
import type { Watcher } from '../api/index.js';
import type { KeyClient, RingraftClient } from '../core/index.js';
import { copyIfBytes, type Lifetime } from '../core/index.js';
import { type BucketInfo, noAdministrator, StoreAdministration } from './administration.js';
import { Bucket } from './bucket.js';
import { bytes, type Codec, text } from './codecs.js';
import { type EnsureBucketOptions, ensureBucket } from './ensure-bucket.js';
import { transact } from './transact.js';
import type { Transacting } from './transacting.js';
import type { TransactionCallOptions } from './transaction-options.js';

export type StoreParts = {
  readonly cluster: string;
  readonly keys: KeyClient;
  /** The same client as `keys`, if this user has an administrator's permissions. */
  readonly client: RingraftClient | undefined;
  readonly watcher: Watcher;
  readonly timeoutMs: number;
  readonly lifetime?: Lifetime | undefined;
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
const bound = (given: Codec<unknown>): Codec<unknown> => ({
  encode: given === bytes ? given.encode : (value) => copyIfBytes(given.encode(value)),
  decode: (stored) => given.decode(stored),
});

export const bucketOptions = lenientOptions('store.bucket', {
  codec,
  keys: codec,
  encode: refused('is part of a codec: pass { codec }'),
});

export class Store {
  /** @internal */
  constructor(private readonly parts: StoreParts) {}

  private get clock(): Clock {
    return this.parts.lifetime ?? systemClock;
  }

  get cluster(): string {
    return this.parts.cluster;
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
    const given: { readonly codec?: Codec<unknown>; readonly keys?: Codec<unknown> } = checkedOptions(
      options,
      bucketOptions,
    );
    const { keys, watcher, timeoutMs, lifetime } = this.parts;
    const valueCodec = bound(given.codec ?? (bytes as Codec<unknown>));
    const keyCodec = bound(given.keys ?? (text as Codec<unknown>));
    return new Bucket(name, { keys, watcher, timeoutMs, lifetime, valueCodec, keyCodec });
  }

  /**
   * Runs a function as one optimistic transaction over any buckets. Its writes commit atomically if nothing that it
   * read has changed. On a conflict the function runs again until the timeout, so it must have no side effects outside
   * the transaction.
   *
   * With a `requestId` it commits once, and a repeated call returns the first result, provided that the function begins
   * with the same key.
   */
  transact<T>(work: (transaction: Transacting) => Promise<T>, options: TransactionCallOptions = {}): Promise<T> {
    const { keys, timeoutMs } = this.parts;
    return transact({ clock: this.clock, random: systemRandom, keys, timeoutMs }, work, options);
  }

  /**
   * Makes sure that a bucket exists with these settings and indexes. Every instance of a program may call it at its
   * start. An administrator's login creates what is missing; with an application's, something missing is DENIED. Nothing
   * is ever changed or removed: a setting or index that differs is a CONFLICT.
   */
  ensureBucket(name: string, options: EnsureBucketOptions = {}): Promise<BucketInfo> {
    return ensureBucket({ ...this.parts, clock: this.clock }, name, options);
  }

  /**
   * The admin API for buckets, nodes and the cluster. Throws DENIED for a user with only an application's permissions.
   */
  get admin(): StoreAdministration {
    const { client, timeoutMs } = this.parts;
    if (client === undefined) throw noAdministrator();
    return new StoreAdministration(client, timeoutMs, this.clock);
  }

  /**
   * Closes the connection. Writes that had to wait, for example for their key, first get up to 2 s to finish. Calls that
   * are then in flight fail with CLOSED. A lock or lease that is still held has its `signal` aborted, and expires after its TTL.
   */
  close(): Promise<void> {
    return this.parts.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
