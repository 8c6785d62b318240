/** `Kvm`, the bucket manager, as a drop-in replacement for that of `@nats-io/kv`. */
import { describeValue, warnOnce } from '../../base/index.js';
import { connectionOption } from '../../protocol/transport/index.js';
import { borrowClient } from './borrowing.js';
import { KvBucket as OpenedBucket } from './bucket.js';
import { KvClient } from './client.js';
import { KvClusterClient } from './cluster-client.js';
import { nameToString } from './codecs.js';
import { type BucketOptions, createBucket, namesOtherStream, warnIfSettingsDiffer } from './creation.js';
import { badRequestError, isStoreError } from './errors.js';
import { NoopKvCodecs, validateBucket } from './keys.js';
import { type KvmOptions, knownKvOptions, validateOptions } from './options.js';
import type { BucketMethods, JetStreamClient, KV, KvStatus, Lister, NatsConnection } from './types.js';

/** Throws for a wrong name or option. */
function checkedBucket(rawName: string, rawOptions: BucketOptions): { name: string; options: BucketOptions } {
  const name = nameToString('a bucket name', rawName);
  validateBucket(name);
  const options = validateOptions(rawOptions, knownKvOptions.bucket);
  return { name, options: options.metadata ? { ...options, metadata: { ...options.metadata } } : options };
}

const timeoutMsOf = ({ timeout }: BucketOptions): number | undefined => (timeout ? Number(timeout) : undefined);

/** Both packages keep a JetStream client's connection in `nc`, where `@nats-io/kv` reads it too. */
function connectionOf(source: unknown): NatsConnection {
  const connection = ((source as { readonly nc?: unknown } | undefined)?.nc ?? source) as NatsConnection;
  if (connectionOption.accepts(connection)) return connection;
  throw badRequestError(`Kvm requires a NATS connection or a JetStream client, not ${describeValue(source)}`);
}

export class Kvm {
  /** It holds the login. `util.inspect` and loggers cannot see a private field. */
  readonly #borrowCluster: () => KvClusterClient;
  private borrowedCluster: KvClusterClient | undefined;

  /** The caller keeps ownership of the connection. */
  constructor(connectionOrClient: NatsConnection | JetStreamClient, options?: KvmOptions);
  /** @internal */
  constructor(client: KvClient, options?: KvmOptions);
  constructor(source: NatsConnection | JetStreamClient | KvClient, options: KvmOptions = {}) {
    const connection = source instanceof KvClient ? source : connectionOf(source);
    const { prefix = 'kv', cluster } = validateOptions(options, knownKvOptions.Kvm);
    this.#borrowCluster = () =>
      new KvClusterClient(connection instanceof KvClient ? connection : borrowClient(connection, prefix), cluster);
  }

  private get cluster(): KvClusterClient {
    this.borrowedCluster ??= this.#borrowCluster();
    return this.borrowedCluster;
  }

  /** Opens a bucket without a request. If the bucket does not exist, the first operation fails. */
  async open(name: string, options: BucketOptions = {}): Promise<KV> {
    const validated = checkedBucket(name, options);
    return this.openBucket(validated.name, validated.options);
  }

  /**
   * Creates the bucket if it does not exist and NATS permits that. An existing bucket keeps its settings, and a warning names
   * those that differ from the options.
   */
  async create(name: string, options: BucketOptions = {}): Promise<KV> {
    const validated = checkedBucket(name, options);
    if (validated.options.bindOnly !== true) await this.createIfAbsent(validated.name, validated.options);
    return this.openBucket(validated.name, validated.options);
  }

  private async createIfAbsent(name: string, options: BucketOptions): Promise<void> {
    const cluster = this.cluster.withTimeout(timeoutMsOf(options));
    if (!(await this.bucketExists(name, options))) {
      try {
        return await createBucket(cluster, name, options);
      } catch (error) {
        // Another client created it first.
        if (!isStoreError(error, 'CONFLICT')) throw error;
        if (options.kind === 'ordered') await this.bucketExists(name, options);
      }
    }
    await warnIfSettingsDiffer(cluster, name, options);
  }

  private openBucket(name: string, options: BucketOptions): KV {
    if (namesOtherStream(name, options))
      warnOnce(`the option streamName is ignored: bucket ${name} is opened by its name`);
    const { codec = NoopKvCodecs() } = options;
    const timeoutMs = timeoutMsOf(options);
    return new OpenedBucket({
      client: this.cluster.client,
      clusterClient: this.cluster.withTimeout(timeoutMs),
      name,
      codec,
      timeoutMs,
    });
  }

  /** Throws if the program relies on an order that the existing bucket lacks. */
  private async bucketExists(name: string, options: BucketOptions): Promise<boolean> {
    try {
      const { isOrdered } = await this.cluster.client.probe(name, 'a', timeoutMsOf(options));
      // A key is read by the nodes' own maps, which may still have a bucket that was just removed.
      const { bucket, isMissing } = await this.cluster.withTimeout(timeoutMsOf(options)).describeAsWatcher(name);
      if (isMissing) return false;
      if (options.kind === 'ordered' && !(bucket === undefined ? isOrdered : bucket.ordered))
        throw badRequestError(
          `bucket ${name} already exists and is not ordered; open it without asking for that kind, or use another name`,
          'kind',
        );
      return true;
    } catch (error) {
      if (isStoreError(error, 'NOT_FOUND')) return false;
      // This user is limited to some keys of the bucket, so assume that it exists.
      if (isStoreError(error, 'DENIED')) return true;
      throw error;
    }
  }

  list(): Lister<KvStatus> {
    const { cluster } = this;
    let statusesPromise: Promise<KvStatus[]> | undefined;
    const next = async (): Promise<KvStatus[]> => {
      if (statusesPromise !== undefined) return [];
      statusesPromise = cluster.statuses();
      return statusesPromise;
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
