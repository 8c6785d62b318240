/** Describes buckets as streams: their configuration, and their state. */
import { type ClusterMap, echoedIn, type MapBucket, withoutEcho } from '../../protocol/wire/index.js';
import { isOrdered, type OrderedBucket } from '../watch/index.js';
import { badRequest, noStream, type Refusal } from './errors.js';
import { everyKey, messagesIn, outlinePages } from './messages.js';
import {
  bucketOf,
  leaderlessRefusal,
  nanosecondsOfMs,
  onBucket,
  type StreamParts,
  streamOf,
  subjectOf,
  timeOf,
  unknownTime,
} from './streams.js';

function configOf(bucket: MapBucket, { replication }: ClusterMap, { managesBuckets }: StreamParts) {
  const { name, ttlMs, maxValueBytes, maxBytes = -1, history = 1, description, ordered, markerTtlMs } = bucket;
  // A client that manages the bucket would send this hint back with its next update.
  const hasHint = !managesBuckets && ordered !== true;
  return {
    name: streamOf(name),
    description:
      description ??
      (hasHint ? `a bucket of Ringraft; the number of its values is told by kv.count.${name}` : undefined),
    metadata: withoutEcho(bucket.metadata),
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
    deny_purge: ordered !== true,
    allow_rollup_hdrs: true,
    allow_msg_ttl: true,
    subject_delete_marker_ttl: markerTtlMs && markerTtlMs * nanosecondsOfMs,
    ...echoedIn(bucket),
  };
}

/** Also stands in for the state of a sharded bucket, whose real values would need a scan whenever a client opens it. */
const emptyState = {
  messages: 0,
  bytes: 0,
  first_seq: 0,
  first_ts: unknownTime,
  last_seq: 0,
  last_ts: unknownTime,
  consumer_count: 0,
};

/** After this many pages of hidden markers, `first_seq` is only a lower bound. */
const maxPagesForFirst = 4;

async function stateOf({ ordered }: StreamParts, bucket: OrderedBucket): Promise<typeof emptyState> {
  let state = emptyState;
  let pages = 0;
  for await (const page of outlinePages(ordered, bucket, everyKey, { maxCount: 1 })) {
    const { revision, writtenAtMs, versions, keys, bytes } = page.head;
    const [first] = messagesIn(page, bucket);
    const skipped = versions === 0 ? revision : page.upTo;
    state = {
      ...{ ...emptyState, messages: versions, bytes, num_subjects: keys },
      ...{ first_seq: first?.revision ?? (skipped && skipped + 1), first_ts: timeOf(first?.writtenAtMs) },
      ...{ last_seq: revision, last_ts: timeOf(writtenAtMs) },
    };
    if (first !== undefined || versions === 0 || ++pages > maxPagesForFirst) break;
  }
  return state;
}

/** `isNew`: the bucket was just created, so it is empty. */
export const infoOf = async (bucket: MapBucket, map: ClusterMap, parts: StreamParts, isNew = false) => ({
  config: configOf(bucket, map, parts),
  created: timeOf(bucket.createdAtMs),
  state: isOrdered(bucket) && !isNew ? await stateOf(parts, bucket) : emptyState,
  // JetStream has no such field. It keeps `kvctl move-in` from taking a cluster for the source.
  served_by: 'ringraft',
});

export type StreamInfo = Awaited<ReturnType<typeof infoOf>>;

export async function streamInfo(
  parts: StreamParts,
  stream: string,
  { subjects_filter: filter }: { readonly subjects_filter?: unknown },
): Promise<StreamInfo | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  const { map } = await parts.client.map();
  return onBucket(parts.client, name, async (bucket) => {
    if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.INFO', bucket);
    // A user that is limited to some keys may ask for the info.
    if (filter && isOrdered(bucket)) return badRequest('subjects_filter is not served: list the keys with a consumer');
    return infoOf(bucket, map, parts);
  });
}

/** The buckets that JetStream clients can use. */
export const streamsIn = ({ buckets }: ClusterMap): readonly MapBucket[] =>
  buckets.filter(({ isRemoved, merging }) => !isRemoved && merging === undefined);
