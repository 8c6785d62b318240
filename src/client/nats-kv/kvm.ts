/** `Kvm`, the bucket manager, as a drop-in replacement for that of `@nats-io/kv`. */
import { described, warnOnce } from '../../base/index.js';
import { Bucket as OpenedBucket } from './bucket.js';
import { Cluster } from './cluster.js';
import { textOfName } from './codecs.js';
import { type BucketOptions, createBucket, namesOtherStream, warnOfOtherSettings } from './creation.js';
import { isDenied, isStoreError, refused } from './errors.js';
import { NoopKvCodecs, validateBucket } from './keys.js';
import { checked, knownKvOptions, type OptionsOfCall } from './options.js';
import { Requester } from './requester.js';
import type { BucketMethods, JetStreamClient, KV, KvStatus, Lister, NatsConnection } from './types.js';

/** Throws for a wrong name or option. */
function checkedBucket(givenName: string, given: BucketOptions): { name: string; options: BucketOptions } {
  const name = textOfName('a bucket name', givenName);
  validateBucket(name);
  const options = checked(given, knownKvOptions.bucket);
  return { name, options: options.metadata ? { ...options, metadata: { ...options.metadata } } : options };
}

const timeoutMsOf = ({ timeout }: BucketOptions): number | undefined => (timeout ? Number(timeout) : undefined);

/** Both packages keep a JetStream client's connection in `nc`, where `@nats-io/kv` reads it too. */
function connectionOf(given: unknown): NatsConnection {
  const connection = ((given as { readonly nc?: unknown } | undefined)?.nc ?? given) as NatsConnection | undefined;
  if (typeof connection?.request === 'function') return connection;
  throw refused(`Kvm requires a NATS connection or a JetStream client, not ${described(given)}`);
}

export class Kvm {
  private readonly asker: Requester;
  private readonly cluster: Cluster;

  /** The caller keeps ownership of the connection. */
  constructor(given: NatsConnection | JetStreamClient, options: OptionsOfCall['Kvm'] = {}) {
    const connection = connectionOf(given);
    const { prefix = 'kv', cluster } = checked(options, knownKvOptions.Kvm);
    this.asker = new Requester(connection, prefix);
    this.cluster = new Cluster(this.asker, cluster);
  }

  /** Opens a bucket without a request. If the bucket does not exist, the first operation fails. */
  async open(name: string, options: BucketOptions = {}): Promise<KV> {
    const wanted = checkedBucket(name, options);
    return this.bucket(wanted.name, wanted.options);
  }

  /**
   * Creates the bucket if it does not exist and NATS permits that. An existing bucket keeps its settings, and a warning names
   * those that differ from the options.
   */
  async create(name: string, options: BucketOptions = {}): Promise<KV> {
    const wanted = checkedBucket(name, options);
    if (wanted.options.bindOnly !== true) await this.makeIfAbsent(wanted.name, wanted.options);
    return this.bucket(wanted.name, wanted.options);
  }

  private async makeIfAbsent(name: string, options: BucketOptions): Promise<void> {
    const cluster = this.cluster.withTimeout(timeoutMsOf(options));
    if (!(await this.isThere(name, options))) {
      try {
        return await createBucket(cluster, name, options);
      } catch (error) {
        // Another client created it first.
        if (!isStoreError(error, 'CONFLICT')) throw error;
        if (options.ordered) await this.isThere(name, options);
      }
    }
    await warnOfOtherSettings(cluster, name, options);
  }

  private bucket(name: string, options: BucketOptions): KV {
    if (namesOtherStream(name, options))
      warnOnce(`the option streamName is ignored: bucket ${name} is opened by its name`);
    const { codec = NoopKvCodecs() } = options;
    const timeoutMs = timeoutMsOf(options);
    return new OpenedBucket({
      asker: this.asker,
      cluster: this.cluster.withTimeout(timeoutMs),
      name,
      codec,
      timeoutMs,
    });
  }

  /** Throws if the program relies on an order that the existing bucket lacks. */
  private async isThere(name: string, options: BucketOptions): Promise<boolean> {
    try {
      const { isOrdered } = await this.asker.checkBucket(name, 'a', timeoutMsOf(options));
      if (options.ordered && !isOrdered)
        throw refused(
          `bucket ${name} already exists and is not ordered; omit the option ordered, or use another name`,
          'ordered',
        );
      return true;
    } catch (error) {
      if (isStoreError(error, 'NOT_FOUND')) return false;
      // This user is limited to some keys of the bucket, so assume that it exists.
      if (isDenied(error)) return true;
      throw error;
    }
  }

  list(): Lister<KvStatus> {
    const { cluster } = this;
    let all: Promise<KvStatus[]> | undefined;
    const next = async (): Promise<KvStatus[]> => {
      if (all !== undefined) return [];
      all = cluster.statuses();
      return all;
    };
    return {
      next,
      async *[Symbol.asyncIterator]() {
        yield* await next();
      },
    };
  }
}

export type Bucket = BucketMethods;

/** The static members of the class `Bucket` of `@nats-io/kv`. */
export const Bucket = {
  create: (js: JetStreamClient, name: string, options?: BucketOptions): Promise<KV> =>
    new Kvm(js).create(name, options),
  bind: (js: JetStreamClient, name: string, options?: BucketOptions): Promise<KV> => new Kvm(js).open(name, options),
  [Symbol.hasInstance]: (value: unknown): value is Bucket => value instanceof OpenedBucket,
};
