/** Buckets as JetStream's clients see them: streams whose subjects are keys. */
import type { RingraftClient } from '../../client/direct/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import { noStream, otherConfiguration, type Refusal, unserved } from './errors.js';

const streamPrefix = 'KV_';
const nanosecondsOfMs = 1_000_000;
/** Clients need some time. Neither zero that is usual will do: the one in C takes both for a damaged answer. */
export const unknownTime = '1970-01-01T00:00:01Z';

export const streamOf = (bucket: string): string => `${streamPrefix}${bucket}`;
export const subjectOf = (bucket: string, key: string): string => `$KV.${bucket}.${key}`;

/** undefined: no bucket has such a stream. */
export const bucketOf = (stream: string): string | undefined =>
  stream.startsWith(streamPrefix) ? stream.slice(streamPrefix.length) : undefined;

/** The bucket's key that a subject stands for; undefined: it is none of this bucket. */
export function keyOf(subject: string, bucket: string): string | undefined {
  const root = subjectOf(bucket, '');
  return subject.startsWith(root) ? subject.slice(root.length) : undefined;
}

/** Values that stand side by side and have no revision are nothing that these clients could show. */
export const leaderlessRefusal = (operation: string, { name }: MapBucket): Refusal =>
  unserved(
    operation,
    `bucket ${name} is leaderless: its values have no sequence; kv.get.${name} and kv.put.${name} serve it`,
  );

const infoOf = ({ name, ttlMs, maxValueBytes, history = 1 }: MapBucket, { replication }: ClusterMap) => ({
  config: {
    name: streamOf(name),
    description: `a bucket of Ringraft; the number of its values is told by kv.count.${name}`,
    subjects: [subjectOf(name, '>')],
    retention: 'limits',
    max_consumers: -1,
    max_msgs: -1,
    max_bytes: -1,
    max_age: ttlMs * nanosecondsOfMs,
    max_msgs_per_subject: history,
    max_msg_size: maxValueBytes === 0 ? -1 : maxValueBytes,
    discard: 'new',
    storage: 'file',
    num_replicas: replication,
    duplicate_window: 0,
    allow_direct: true,
    mirror_direct: false,
    sealed: false,
    deny_delete: true,
    deny_purge: true,
    allow_rollup_hdrs: true,
    allow_msg_ttl: true,
  },
  created: unknownTime,
  // All keys would have to be read for these, whenever a client opens the bucket. Some clients need them to be there.
  state: {
    messages: 0,
    bytes: 0,
    first_seq: 0,
    first_ts: unknownTime,
    last_seq: 0,
    last_ts: unknownTime,
    consumer_count: 0,
  },
});

export type StreamInfo = ReturnType<typeof infoOf>;

/** The bucket as a map has it that was asked for just now. Throws NOT_FOUND. */
async function found(
  client: RingraftClient,
  name: string,
): Promise<{ readonly bucket: MapBucket; readonly map: ClusterMap }> {
  const { map } = await client.map();
  return { map, bucket: await client.bucketNamed(name) };
}

export async function streamInfo(client: RingraftClient, stream: string): Promise<StreamInfo | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  const { bucket, map } = await found(client, name);
  return bucket.merging === undefined ? infoOf(bucket, map) : leaderlessRefusal('STREAM.INFO', bucket);
}

/** Of those that these clients can use. */
export async function streamList(client: RingraftClient): Promise<readonly StreamInfo[]> {
  const { map } = await client.map();
  return map.buckets
    .filter(({ isRemoved, merging }) => !isRemoved && merging === undefined)
    .map((bucket) => infoOf(bucket, map));
}

/** What a request to create a stream says of it, as far as a bucket can keep it. */
type WantedStream = {
  readonly max_age?: number;
  readonly max_msgs_per_subject?: number;
  readonly max_msg_size?: number;
  readonly max_bytes?: number;
  readonly mirror?: unknown;
  readonly sources?: readonly unknown[] | null;
  readonly republish?: unknown;
};

/** What is wanted and not so. */
function differences(wanted: WantedStream, { ttlMs, maxValueBytes, history = 1 }: MapBucket): readonly string[] {
  const { max_age: age = 0, max_msgs_per_subject: versions = 1, max_msg_size: size = -1 } = wanted;
  const { max_bytes: bytes = -1, mirror, sources, republish } = wanted;
  const shownTtl = ttlMs === 0 ? 'none' : `${ttlMs} ms`;
  return [
    ...(age === ttlMs * nanosecondsOfMs ? [] : [`its time to live is ${shownTtl}, not ${age / nanosecondsOfMs} ms`]),
    ...(Math.max(1, versions) === history ? [] : [`its history is ${history}, not ${versions}`]),
    ...(size <= 0 || size === maxValueBytes
      ? []
      : [`its values have at most ${maxValueBytes || 'the usual'} bytes, not ${size}`]),
    ...(bytes <= 0 ? [] : ['its size has no limit']),
    ...(mirror == null && republish == null && (sources ?? []).length === 0
      ? []
      : ['it has no mirror, no sources and no republishing']),
  ];
}

/**
 * Many programs create their bucket whenever they start. Where it is there, and is what they want, that is answered as JetStream does it;
 * nothing is ever made or changed.
 */
export async function existingStream(
  client: RingraftClient,
  operation: string,
  stream: string,
  wanted: object,
): Promise<StreamInfo | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) {
    return unserved(operation, 'Ringraft keeps no streams: only key-value buckets are served in this domain');
  }
  const { map } = await client.map();
  const bucket = map.buckets.find((one) => one.name === name && !one.isRemoved);
  if (bucket === undefined) {
    return unserved(operation, `there is no bucket ${name}; an administrator makes it: kvctl bucket create ${name}`);
  }
  if (bucket.merging !== undefined) return leaderlessRefusal(operation, bucket);
  const different = differences(wanted, bucket);
  if (different.length === 0) return infoOf(bucket, map);
  return otherConfiguration(
    `bucket ${name} is there, and is not what was asked for: ${different.join('; ')}. An administrator changes it: kvctl bucket config ${name}`,
  );
}
