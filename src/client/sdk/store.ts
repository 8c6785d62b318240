/** One cluster, as programs hold it. */
import {
  checkArgument,
  checkedOptions,
  knownOptions,
  optionKind,
  optionKinds,
  systemClock,
  systemRandom,
} from '../../base/index.js';
import type { Watcher } from '../api/index.js';
import type { KeyClient, RingraftClient } from '../direct/index.js';
import { noAdministrator, StoreAdministration } from './administration.js';
import { Bucket } from './bucket.js';
import { bytes, type Codec, text } from './codecs.js';
import { transact } from './transact.js';
import type { Transacting } from './transacting.js';
import type { TransactionCallOptions } from './transaction-options.js';

export type StoreParts = {
  readonly cluster: string;
  readonly keys: KeyClient;
  /** The same client, where it has the rights of an administrator. */
  readonly client: RingraftClient | undefined;
  readonly watcher: Watcher;
  readonly timeoutMs: number;
  readonly close: () => Promise<void>;
};

const hasFunction = (value: unknown, name: keyof Codec<unknown>): boolean =>
  typeof (value as Partial<Codec<unknown>> | null)?.[name] === 'function';

/** A bucket that is only read, or only written, needs one half. */
const codec = optionKind<Codec<never>>(
  'a codec with encode and decode, such as text or json()',
  (value) => hasFunction(value, 'encode') || hasFunction(value, 'decode'),
);

/** A bucket passes `encode` on as a function, and the methods of a user's class need their `this`. */
const bound = (given: Codec<unknown>): Codec<unknown> => ({
  encode: (value) => given.encode(value),
  decode: (stored) => given.decode(stored),
});

export const bucketOptions = knownOptions({ codec, keys: codec });

export class Store {
  constructor(private readonly parts: StoreParts) {}

  get cluster(): string {
    return this.parts.cluster;
  }

  /** Asks nobody whether there is such a bucket: the first call does. Values are bytes unless a codec is given, keys are text. */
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
    const { keys, watcher, timeoutMs } = this.parts;
    const valueCodec = bound(given.codec ?? (bytes as Codec<unknown>));
    const keyCodec = bound(given.keys ?? (text as Codec<unknown>));
    return new Bucket(name, { keys, watcher, timeoutMs, valueCodec, keyCodec });
  }

  /**
   * Runs a function as one transaction over any buckets: what it reads must still be so when everything that it writes is done at once. Where
   * others were quicker it runs again, until the time is out, so it does nothing but read and write through what it is given. With a
   * `requestId` it is committed once, and a repeated call returns the first result, provided that the function begins with the same key.
   */
  transact<T>(work: (transaction: Transacting) => Promise<T>, options: TransactionCallOptions = {}): Promise<T> {
    const { keys, timeoutMs } = this.parts;
    return transact({ clock: systemClock, random: systemRandom, keys, timeoutMs }, work, options);
  }

  /** Buckets, nodes, the cluster. Throws DENIED for a user with the rights of an application. */
  get admin(): StoreAdministration {
    const { client, timeoutMs } = this.parts;
    if (client === undefined) throw noAdministrator();
    return new StoreAdministration(client, timeoutMs);
  }

  /** Calls that are under way fail with CLOSED. */
  close(): Promise<void> {
    return this.parts.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
