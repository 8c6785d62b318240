/** `Kvm`, the bucket manager, as a drop-in replacement for that of `@nats-io/kv`. */
import { described, messageOf, warnOnce } from '../../base/index.js';
import { Bucket } from './bucket.js';
import { type BucketCommand, Cluster } from './cluster.js';
import { textOfName } from './codecs.js';
import { isDenied, isStoreError, refused } from './errors.js';
import { NoopKvCodecs, validateBucket } from './keys.js';
import { checked, knownKvOptions, type OptionsOfCall } from './options.js';
import { Requester } from './requester.js';
import type { JetStreamClient, KV, KvStatus, Lister, NatsConnection } from './types.js';

type BucketOptions = OptionsOfCall['bucket'];

const namesOtherStream = (bucket: string, { streamName }: BucketOptions): boolean =>
  (streamName ?? `KV_${bucket}`) !== `KV_${bucket}`;

/** Throws for a setting that Ringraft cannot give a new bucket. */
function checkServed(bucket: string, options: BucketOptions): void {
  if (namesOtherStream(bucket, options)) throw refused('a bucket of Ringraft has no streamName', 'streamName');
  for (const name of ['mirror', 'sources', 'republish', 'placement', 'placementCluster'] as const) {
    if (options[name]) throw refused(`a bucket of Ringraft has no ${name}`, name);
  }
  for (const name of ['max_bytes', 'maxBucketSize'] as const) {
    if ((options[name] ?? 0) > 0 && options.ordered !== true)
      throw refused(`${name} needs ordered: true, or for a sharded bucket kvctl bucket create --max-bytes`, name);
  }
}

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
  throw refused(`Kvm takes a NATS connection or a JetStream client, not ${described(given)}`);
}

/** If the cluster cannot store the description and metadata, the bucket is created without them, as in release 0.2. */
async function createLabelled(
  cluster: Cluster,
  request: BucketCommand,
  labels: object,
  instead: string,
): Promise<void> {
  try {
    await cluster.order({ ...request, ...labels }, instead);
  } catch (error) {
    const names = Object.keys(labels);
    if (names.length === 0 || !(isStoreError(error, 'BAD_REQUEST') || isStoreError(error, 'TOO_LARGE'))) throw error;
    await cluster.order(request, instead);
    warnOnce(`bucket ${request.name} was created without its ${names.join(' and ')}: ${messageOf(error)}`);
  }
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

  /** Opens the bucket with its existing settings, or creates it if it does not exist and NATS permits that. */
  async create(name: string, options: BucketOptions = {}): Promise<KV> {
    const wanted = checkedBucket(name, options);
    if (wanted.options.bindOnly !== true) await this.makeIfAbsent(wanted.name, wanted.options);
    return this.bucket(wanted.name, wanted.options);
  }

  private async makeIfAbsent(name: string, options: BucketOptions): Promise<void> {
    const timeoutMs = timeoutMsOf(options);
    if (await this.isThere(name, options)) return;
    checkServed(name, options);
    const { ttl, maxValueSize = -1, history, replicas = 1, ordered, markerTTL = 0, description, metadata } = options;
    const maxBytes = Math.max(options.max_bytes ?? 0, 0) || (options.maxBucketSize ?? 0);
    const cluster = this.cluster.withTimeout(timeoutMs);
    const instead = `kvctl bucket create ${name}`;
    const replication = replicas > 1 ? await cluster.replication(instead) : 1;
    const request = {
      op: 'createBucket',
      name,
      ...(history ? { history } : {}),
      ...(ttl ? { ttlMs: ttl } : {}),
      ...(maxValueSize > 0 ? { maxValueBytes: maxValueSize } : {}),
      ...(ordered ? { ordered } : {}),
      ...(ordered && markerTTL > 0 ? { markerTtlMs: markerTTL } : {}),
      ...(maxBytes > 0 ? { maxBytes } : {}),
    } as const;
    const labels = {
      ...(description ? { description } : {}),
      ...(metadata && Object.keys(metadata).length > 0 ? { metadata } : {}),
    };
    await createLabelled(cluster, request, labels, instead).catch(async (error: unknown) => {
      // Another client created it first.
      if (!isStoreError(error, 'CONFLICT')) throw error;
      if (ordered) await this.isThere(name, options);
    });
    if (replicas > replication) {
      warnOnce(`bucket ${name} has the cluster's replication factor ${replication}, not ${replicas} replicas`);
    }
  }

  private bucket(name: string, options: BucketOptions): Bucket {
    if (namesOtherStream(name, options))
      warnOnce(`the option streamName is ignored: bucket ${name} is opened by its name`);
    const { codec = NoopKvCodecs() } = options;
    const timeoutMs = timeoutMsOf(options);
    return new Bucket({ asker: this.asker, cluster: this.cluster.withTimeout(timeoutMs), name, codec, timeoutMs });
  }

  /** Throws if the program relies on an order that the existing bucket lacks. */
  private async isThere(name: string, options: BucketOptions): Promise<boolean> {
    try {
      const { isOrdered } = await this.asker.checkBucket(name, 'a', timeoutMsOf(options));
      if (options.ordered && !isOrdered) throw refused(`bucket ${name} exists and is not ordered`, 'ordered');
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
