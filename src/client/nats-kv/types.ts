/**
 * The public types of `ringraft/kv`, named as in `@nats-io/kv`. The connection type is the common subset of `nats` 2
 * and `@nats-io/nats-core` 3, so neither package is imported.
 */
import type { NatsClient } from '../../protocol/transport/index.js';
import type { Payload } from './codecs.js';
import type { OptionsOfCall } from './options.js';

export type NatsConnection = NatsClient;

/** A JetStream client of `nats` 2 or `@nats-io/jetstream` 3. `Kvm` uses only the connection inside it. */
export type JetStreamClient = { readonly apiPrefix: string };

export type PurgeResponse = { success: boolean; purged: number };

export type KvEntry = {
  bucket: string;
  key: string;
  value: Uint8Array;
  /** The time of the write, for entries of a history or an ordered bucket. Other entries report 1970. */
  created: Date;
  /** Increases with each write. It is unique within the key, or within an ordered bucket. */
  revision: number;
  /** At least this many entries follow. It is 0 for the last entry of a history, the last initial entry of a watch, and every update. */
  delta?: number;
  operation: 'PUT' | 'DEL' | 'PURGE';
  length: number;
  /** The key as it is stored, before the codec decodes it. */
  rawKey: string;
  json<T>(reviver?: Parameters<typeof JSON.parse>[1]): T;
  string(): string;
};

/** If the codec cannot decode the key or the value, reading that property throws an error that names the key. */
export type KvWatchEntry = KvEntry & {
  /** False for an entry that existed when the watch began. */
  isUpdate: boolean;
  /**
   * Not in `@nats-io/kv`. Set if versions before this one are missing: those of its key were dropped for their size, or a watch of an
   * ordered bucket may have missed changes that the history no longer retains.
   */
  afterGap?: true;
};

/** The settings of a bucket. */
export type KvLimits = {
  description: string;
  /** In milliseconds; 0 if it is not set. */
  markerTTL: number;
  /** The quota in bytes. -1 means no limit. */
  max_bytes: number;
  history: number;
  /** The bucket's TTL in milliseconds; 0 if keys do not expire. */
  ttl: number;
  /** As it was requested, or else the cluster's replication factor, which every bucket has. */
  replicas: number;
  /** The maximum size of a value in bytes. -1 means the nodes' limit. */
  maxValueSize: number;
  /** As it was requested. Every bucket is on disk. */
  storage: 'file' | 'memory';
  /** As it was requested. It has no effect. */
  compression: boolean;
  /** Always empty. */
  placement: { cluster: string; tags: string[] };
  /** Always empty. */
  republish: { src: string; dest: string };
};

export type KvStatus = KvLimits & {
  bucket: string;
  ordered: boolean;
  metadata: Record<string, string>;
  /** The number of keys. An ordered bucket counts its retained values and markers. */
  values: number;
  /** The bytes of the keys and of all retained versions. */
  size: number;
  /** The name that `nats` 2 has for `storage`. */
  backingStore: KvLimits['storage'];
  /** The name that `nats` 2 has for `max_bytes`. */
  maxBucketSize: number;
  /** Always empty. */
  placementCluster: string;
  /** The same facts under the names of a JetStream stream. Durations are in nanoseconds. */
  streamInfo: {
    config: Pick<KvStatus, 'description' | 'metadata' | 'max_bytes' | 'storage'> & {
      name: string;
      subjects: string[];
      max_msgs_per_subject: number;
      max_msg_size: number;
      max_age: number;
      subject_delete_marker_ttl: number;
      num_replicas: number;
      compression: 'none' | 's2';
    };
    created: string;
    state: { messages: number; bytes: number };
  };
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
  /** Resolves with null if the key does not exist or was deleted. An ordered bucket returns the marker of a deletion. */
  get(key: string, options?: OptionsOfCall['get']): Promise<KvEntry | null>;
  /**
   * The retained versions, key by key and oldest first. With wildcards, only existing keys are included. An ordered bucket
   * yields all its values and markers, in the order of their revisions.
   */
  history(options?: OptionsOfCall['history']): Promise<QueuedIterator<KvWatchEntry>>;
  /**
   * Yields the existing entries, then changes as they happen. Intermediate values of a key may be skipped, but never
   * its last. An ordered bucket yields every change that its history retains, in order.
   */
  watch(options?: OptionsOfCall['watch']): Promise<QueuedIterator<KvWatchEntry>>;
  status(): Promise<KvStatus>;
  keys(filter?: string | string[]): Promise<QueuedIterator<string>>;
};

export type KV = RoKV & {
  /**
   * Rejects with a `JetStreamApiError` of code 10071 if the key exists. `ttl` is the key's TTL, such as `90s` or
   * `1h30m`.
   */
  create(key: string, value: Payload, ttl?: string): Promise<number>;
  /** Rejects with a `JetStreamApiError` of code 10071 if the key has another revision. */
  update(key: string, value: Payload, revision: number, timeout?: number): Promise<number>;
  put(key: string, value: Payload, options?: OptionsOfCall['put']): Promise<number>;
  /** Deletes a key. With wildcards, it deletes all matching keys one by one. */
  delete(key: string, options?: OptionsOfCall['delete']): Promise<void>;
  /** Deletes a key with all its versions. */
  purge(key: string, options?: OptionsOfCall['purge']): Promise<void>;
  /**
   * In an ordered bucket, drops the older versions of removed keys, and their markers that are at least this old (30 minutes
   * by default). Other buckets have no markers.
   */
  purgeDeletes(olderMillis?: number): Promise<PurgeResponse>;
  /** Removes the bucket and all its data, if NATS permits this user to. */
  destroy(): Promise<boolean>;
};

/** Every opened bucket also has these members, which `@nats-io/kv` has only in its class `Bucket`. */
export type BucketMethods = KV & {
  /** The bucket's name. */
  readonly bucket: string;
  /** The same as `purge`. */
  remove(key: string): Promise<void>;
  /** Removes keys with their versions and markers, one by one. Unlike in JetStream, watchers are told of each. */
  purgeBucket(options?: OptionsOfCall['purgeBucket']): Promise<PurgeResponse>;
  /** Does nothing. */
  close(): Promise<void>;
};
