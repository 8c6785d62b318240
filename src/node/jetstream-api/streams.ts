/** Presents buckets to JetStream clients as streams whose subjects are the keys. */
import type { RingraftClient } from '../../client/direct/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import { noStream, type Refusal, unserved } from './errors.js';

const streamPrefix = 'KV_';
export const nanosecondsOfMs = 1_000_000;
/**
 * A placeholder, because clients require a timestamp. The C client treats both usual zero times as a malformed
 * response.
 */
export const unknownTime = '1970-01-01T00:00:01Z';

export const streamOf = (bucket: string): string => `${streamPrefix}${bucket}`;
export const subjectOf = (bucket: string, key: string): string => `$KV.${bucket}.${key}`;

/** Returns undefined if the name is not that of a key-value stream. */
export const bucketOf = (stream: string): string | undefined =>
  stream.startsWith(streamPrefix) ? stream.slice(streamPrefix.length) : undefined;

export function firstToken(subject: string): string {
  const dotAt = subject.indexOf('.');
  return dotAt < 0 ? subject : subject.slice(0, dotAt);
}

/** The key that a subject stands for; undefined if the subject is not in this bucket. */
export function keyOf(subject: string, bucket: string): string | undefined {
  const root = subjectOf(bucket, '');
  return subject.startsWith(root) ? subject.slice(root.length) : undefined;
}

/** JetStream clients cannot represent siblings, or values without a revision. */
export const leaderlessRefusal = (operation: string, { name }: MapBucket): Refusal =>
  unserved(
    operation,
    `bucket ${name} is leaderless: its values have no sequence; kv.get.${name} and kv.put.${name} serve it`,
  );

export type StreamParts = {
  readonly client: RingraftClient;
  /** Whether requests may create, change and remove buckets. */
  readonly managesBuckets: boolean;
};

export const infoOf = (
  { name, ttlMs, maxValueBytes, maxBytes = -1, history = 1, description, metadata }: MapBucket,
  { replication }: ClusterMap,
  { managesBuckets }: StreamParts,
) => ({
  config: {
    name: streamOf(name),
    // A client that manages the bucket would send this hint back with its next update.
    description:
      description ??
      (managesBuckets ? undefined : `a bucket of Ringraft; the number of its values is told by kv.count.${name}`),
    metadata,
    subjects: [subjectOf(name, '>')],
    retention: 'limits',
    max_consumers: -1,
    max_msgs: -1,
    max_bytes: maxBytes,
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
  // Placeholders, because some clients require these fields. Real values would need a scan of all keys whenever a
  // client opens the bucket.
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

/** Looks the bucket up in a freshly fetched cluster map. Throws NOT_FOUND. */
async function found(
  client: RingraftClient,
  name: string,
): Promise<{ readonly bucket: MapBucket; readonly map: ClusterMap }> {
  const { map } = await client.map();
  return { map, bucket: await client.bucketNamed(name) };
}

export async function streamInfo(parts: StreamParts, stream: string): Promise<StreamInfo | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  const { bucket, map } = await found(parts.client, name);
  return bucket.merging === undefined ? infoOf(bucket, map, parts) : leaderlessRefusal('STREAM.INFO', bucket);
}

/** Lists the buckets that JetStream clients can use. */
export async function streamList(parts: StreamParts): Promise<readonly StreamInfo[]> {
  const { map } = await parts.client.map();
  return map.buckets
    .filter(({ isRemoved, merging }) => !isRemoved && merging === undefined)
    .map((bucket) => infoOf(bucket, map, parts));
}
