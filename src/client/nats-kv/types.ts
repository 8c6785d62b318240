/**
 * What programs see that were written for `@nats-io/kv`, by the names they know. A connection is what `nats` 2 and `@nats-io/nats-core` 3
 * both have: nothing of either is imported.
 */
import type { Payload } from './codecs.js';
import type { OptionsOfCall } from './options.js';

/** Headers of a message. */
export type NatsHeaders = {
  get(name: string): string;
  set(name: string, value: string): void;
  delete(name: string): void;
  keys(): string[];
};

export type NatsMessage = { readonly data: Uint8Array; readonly headers?: NatsHeaders };

export type NatsConnection = {
  request(
    subject: string,
    payload?: Uint8Array | string,
    options?: { timeout: number; headers?: NatsHeaders },
  ): Promise<NatsMessage>;
};

export type KvEntry = {
  bucket: string;
  key: string;
  value: Uint8Array;
  /** Of a history: when it was written. Elsewhere that is not told: 1970. */
  created: Date;
  /** Unique for the key, and rising with each write. */
  revision: number;
  /** Of a watch: 0 with the last of what was there, and with every update. */
  delta?: number;
  operation: 'PUT' | 'DEL' | 'PURGE';
  length: number;
  /** As it is stored, without the codec. */
  rawKey: string;
  json<T>(): T;
  string(): string;
};

/** Where the codec cannot decode its key or value, reading that property throws an error that names the key. */
export type KvWatchEntry = KvEntry & {
  /** False: it was there when the watch began. */
  isUpdate: boolean;
};

export type KvStatus = {
  bucket: string;
  /** Keys. */
  values: number;
  history: number;
  /** Milliseconds; 0: values stay. */
  ttl: number;
  replicas: number;
  /** -1: the usual limit of the nodes. */
  maxValueSize: number;
};

export type QueuedIterator<T> = {
  [Symbol.asyncIterator](): AsyncIterator<T>;
  stop(error?: Error): void;
  getProcessed(): number;
  getPending(): number;
  getReceived(): number;
};

export type Lister<T> = { [Symbol.asyncIterator](): AsyncIterator<T>; next(): Promise<T[]> };

export type RoKV = {
  /** null: there is no such key, or it was deleted. */
  get(key: string, options?: OptionsOfCall['get']): Promise<KvEntry | null>;
  /** Versions that the bucket keeps, key by key, the oldest first. With wildcards: of the keys that are there. */
  history(options?: OptionsOfCall['history']): Promise<QueuedIterator<KvWatchEntry>>;
  /** What there is, then changes as they happen. Intermediate values of a key may be left out, never its last one. */
  watch(options?: OptionsOfCall['watch']): Promise<QueuedIterator<KvWatchEntry>>;
  status(): Promise<KvStatus>;
  keys(filter?: string | string[]): Promise<QueuedIterator<string>>;
};

export type KV = RoKV & {
  /** Rejects with a `JetStreamApiError` of code 10071 where there is a value. `ttl` is of the value: 90s, 1h30m. */
  create(key: string, value: Payload, ttl?: string): Promise<number>;
  /** Rejects with a `JetStreamApiError` of code 10071 where the key has another revision. */
  update(key: string, value: Payload, revision: number, timeout?: number): Promise<number>;
  put(key: string, value: Payload, options?: OptionsOfCall['put']): Promise<number>;
  /** With wildcards: of all keys that are there, one by one. */
  delete(key: string, options?: OptionsOfCall['delete']): Promise<void>;
  /** With all versions. */
  purge(key: string, options?: OptionsOfCall['purge']): Promise<void>;
  /** Removes the bucket with all it holds, where NATS lets this user. */
  destroy(): Promise<boolean>;
};
