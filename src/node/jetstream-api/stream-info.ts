/** Describes buckets as streams: their configuration, and their state. */
import { supports } from '../../base/index.js';
import {
  type ClusterMap,
  echoedIn,
  levelOf,
  type MapBucket,
  usualDuplicateWindow,
  withoutEcho,
} from '../../protocol/wire/index.js';
import { isOrdered, type OrderedBucket } from '../watch/index.js';
import { withLevels } from './api-level.js';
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

/** Through an older server than 2.10, nats.js refuses to send back a configuration that has the fields of that version. */
function configOf(bucket: MapBucket, { replication }: ClusterMap, hasOldServer = false) {
  const { name, ttlMs, maxValueBytes, maxBytes = -1, history = 1, description, ordered, markerTtlMs } = bucket;
  const echoed = echoedIn(bucket);
  const labels = withoutEcho(bucket.metadata);
  const hasTtls = (echoed?.allow_msg_ttl ?? true) || markerTtlMs !== undefined;
  return {
    name: streamOf(name),
    description,
    metadata: hasOldServer ? labels : withLevels(labels, Number(hasTtls)),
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
    duplicate_window: usualDuplicateWindow(ttlMs * nanosecondsOfMs),
    ...(!hasOldServer && { compression: 'none', consumer_limits: {} }),
    allow_direct: true,
    mirror_direct: false,
    sealed: false,
    deny_delete: true,
    deny_purge: ordered !== true,
    allow_rollup_hdrs: true,
    subject_delete_marker_ttl: markerTtlMs && markerTtlMs * nanosecondsOfMs,
    ...echoed,
    allow_msg_ttl: hasTtls,
  };
}

const emptyState = {
  messages: 0,
  bytes: 0,
  first_seq: 0,
  first_ts: unknownTime,
  last_seq: 0,
  last_ts: unknownTime,
  consumer_count: 0,
};

/** nats-server leaves out these two if they are 0. */
type State = typeof emptyState & { readonly num_subjects?: number; readonly num_deleted?: number };

/** After this many pages of hidden markers, `first_seq` is only a lower bound. */
const maxPagesForFirst = 4;

async function stateOf({ ordered }: StreamParts, bucket: OrderedBucket): Promise<State> {
  let state: State = emptyState;
  let pages = 0;
  for await (const page of outlinePages(ordered, bucket, everyKey, { maxCount: 1 })) {
    const { revision, writtenAtMs, versions, keys, bytes } = page.head;
    const [first] = messagesIn(page, bucket);
    const skipped = versions === 0 ? revision : page.upTo;
    const firstRevision = first?.revision ?? (skipped && skipped + 1);
    const gaps = versions === 0 ? 0 : revision - firstRevision + 1 - versions;
    state = {
      ...emptyState,
      messages: versions,
      bytes,
      first_seq: firstRevision,
      first_ts: timeOf(first?.writtenAtMs),
      last_seq: revision,
      last_ts: timeOf(writtenAtMs),
      ...(keys > 0 && { num_subjects: keys }),
      ...(gaps > 0 && { num_deleted: gaps }),
    };
    if (first !== undefined || versions === 0 || ++pages > maxPagesForFirst) break;
  }
  return state;
}

/** Each key counts as one message. The sequences stay 0, because the revisions of two keys have no order. */
async function shardedStateOf({ counts }: StreamParts, bucket: MapBucket, map: ClusterMap): Promise<State> {
  const { keys, bytes } = await counts.of(bucket, map);
  return { ...emptyState, messages: keys, bytes, ...(keys > 0 && { num_subjects: keys }) };
}

/** `isNew`: the bucket was just created, so it is empty. */
export const infoOf = async (bucket: MapBucket, map: ClusterMap, parts: StreamParts, isNew = false) => ({
  config: configOf(bucket, map, parts.servers?.hasOldServer),
  created: timeOf(bucket.createdAtMs),
  state: isNew ? emptyState : await (isOrdered(bucket) ? stateOf(parts, bucket) : shardedStateOf(parts, bucket, map)),
  ts: timeOf(parts.clock.wallMs()),
});

export type StreamInfo = Awaited<ReturnType<typeof infoOf>>;

export async function streamInfo(
  parts: StreamParts,
  stream: string,
  request: { readonly subjects_filter?: unknown; readonly deleted_details?: unknown },
): Promise<StreamInfo | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  const { map } = await parts.client.map();
  return onBucket(parts.client, name, async (bucket) => {
    if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.INFO', bucket);
    const info = await infoOf(bucket, map, parts);
    const { num_subjects: keys, num_deleted: gaps }: State = info.state;
    // A user that is limited to some keys may ask for the info.
    if (request.subjects_filter && keys)
      return badRequest('subjects_filter is not supported: list the keys with a consumer');
    if (request.deleted_details && gaps) return badRequest('deleted_details is not supported');
    // A manager of release 0.3 does not check the origin of a bucket, so only this field stops that release's `kvctl move-in`.
    return supports(levelOf(map), 'declaredBuckets') ? info : { ...info, served_by: 'ringraft' };
  });
}

/** The buckets that JetStream clients can use, sorted by name. */
export const streamsIn = ({ buckets }: ClusterMap): readonly MapBucket[] =>
  buckets
    .filter(({ isRemoved, merging }) => !isRemoved && merging === undefined)
    .sort((one, other) => (one.name < other.name ? -1 : 1));
