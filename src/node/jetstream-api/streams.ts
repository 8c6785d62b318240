/** Presents buckets to JetStream clients as streams whose subjects are the keys. */
import type { RingraftClient } from '../../client/direct/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import { badRequest, noStream, otherConfiguration, type Refusal, unserved } from './errors.js';

const streamPrefix = 'KV_';
const nanosecondsOfMs = 1_000_000;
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

export async function streamInfo(client: RingraftClient, stream: string): Promise<StreamInfo | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  const { bucket, map } = await found(client, name);
  return bucket.merging === undefined ? infoOf(bucket, map) : leaderlessRefusal('STREAM.INFO', bucket);
}

/** Lists the buckets that JetStream clients can use. */
export async function streamList(client: RingraftClient): Promise<readonly StreamInfo[]> {
  const { map } = await client.map();
  return map.buckets
    .filter(({ isRemoved, merging }) => !isRemoved && merging === undefined)
    .map((bucket) => infoOf(bucket, map));
}

/** The fields of a stream creation request that are compared with the bucket. */
type WantedStream = {
  readonly max_age?: number;
  readonly max_msgs_per_subject?: number;
  readonly max_msg_size?: number;
  readonly max_bytes?: number;
  readonly mirror?: unknown;
  readonly sources?: readonly unknown[] | null;
  readonly republish?: unknown;
};

const numberSettings = ['max_age', 'max_msgs_per_subject', 'max_msg_size', 'max_bytes'] as const;

/** Describes each requested setting that the bucket does not have. */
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
 * Handles stream creation and update, because many programs create their bucket at every start. If the bucket exists
 * with the requested settings, this succeeds as it does in JetStream. It never creates or changes anything.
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
  const notNumber = numberSettings.find((name) => typeof ((wanted as WantedStream)[name] ?? 0) !== 'number');
  if (notNumber !== undefined) return badRequest(`${notNumber} is not a number`);
  const different = differences(wanted, bucket);
  if (different.length === 0) return infoOf(bucket, map);
  return otherConfiguration(
    `bucket ${name} is there, and is not what was asked for: ${different.join('; ')}. An administrator changes it: kvctl bucket config ${name}`,
  );
}
