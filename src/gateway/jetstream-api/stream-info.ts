/** Describes buckets as streams: their configuration, and their state. */

import { isOrdered, type OrderedBucket } from '../../node/watch/index.js';
import {
  type ClusterMap,
  defaultDuplicateWindow,
  type MapBucket,
  storedEchoedSettings,
  visibleMetadata,
} from '../../protocol/wire/index.js';
import { hasBucket } from '../../router/admin-tasks/index.js';
import { withLevels } from './api-level.js';
import { badRequest, type JetStreamRefusal, streamNotFound } from './errors.js';
import { allKeysSelection, pagesWithoutValues, visibleMessagesIn } from './messages.js';
import {
  bucketNameOfStream,
  formatTime,
  type JetStreamDeps,
  leaderlessRefusal,
  nanosecondsPerMs,
  placeholderTime,
  streamNameOf,
  subjectOf,
  withBucket,
} from './streams.js';

/** Through an older server than 2.10, nats.js refuses to send back a configuration that has the fields of that version. */
function configOf(bucket: MapBucket, { replication }: ClusterMap, hasOldServer = false) {
  const { name, ttlMs, maxValueBytes, maxBytes = -1, history = 1, description, ordered, markerTtlMs } = bucket;
  const echoedConfig = storedEchoedSettings(bucket);
  const labels = visibleMetadata(bucket.metadata);
  const hasTtls = (echoedConfig?.allow_msg_ttl ?? true) || markerTtlMs !== undefined;
  return {
    name: streamNameOf(name),
    description,
    metadata: hasOldServer ? labels : withLevels(labels, Number(hasTtls)),
    subjects: [subjectOf(name, '>')],
    retention: 'limits',
    max_consumers: -1,
    max_msgs: -1,
    max_bytes: maxBytes,
    max_age: ttlMs * nanosecondsPerMs,
    max_msgs_per_subject: history,
    max_msg_size: maxValueBytes === 0 ? -1 : maxValueBytes,
    discard: 'new',
    storage: 'file',
    num_replicas: replication,
    duplicate_window: defaultDuplicateWindow(ttlMs * nanosecondsPerMs),
    ...(!hasOldServer && { compression: 'none', consumer_limits: {} }),
    allow_direct: true,
    mirror_direct: false,
    sealed: false,
    deny_delete: true,
    deny_purge: ordered !== true,
    allow_rollup_hdrs: true,
    subject_delete_marker_ttl: markerTtlMs && markerTtlMs * nanosecondsPerMs,
    ...echoedConfig,
    allow_msg_ttl: hasTtls,
  };
}

const emptyState = {
  messages: 0,
  bytes: 0,
  first_seq: 0,
  first_ts: placeholderTime,
  last_seq: 0,
  last_ts: placeholderTime,
  consumer_count: 0,
};

/** nats-server leaves out these two if they are 0. */
type StreamState = typeof emptyState & { readonly num_subjects?: number; readonly num_deleted?: number };

/** After this many pages of hidden markers, `first_seq` is only a lower bound. */
const maxFirstSeqSearchPages = 4;

async function orderedStateOf({ orderedReads }: JetStreamDeps, bucket: OrderedBucket): Promise<StreamState> {
  let state: StreamState = emptyState;
  let pageCount = 0;
  for await (const page of pagesWithoutValues(orderedReads, bucket, allKeysSelection, { maxCount: 1 })) {
    const { revision, writtenAtMs, versions, keys, bytes } = page.head;
    const [firstMessage] = visibleMessagesIn(page, bucket);
    const skippedRevision = versions === 0 ? revision : page.upTo;
    const firstRevision = firstMessage?.revision ?? (skippedRevision && skippedRevision + 1);
    const gaps = versions === 0 ? 0 : revision - firstRevision + 1 - versions;
    state = {
      ...emptyState,
      messages: versions,
      bytes,
      first_seq: firstRevision,
      first_ts: formatTime(firstMessage?.writtenAtMs),
      last_seq: revision,
      last_ts: formatTime(writtenAtMs),
      ...(keys > 0 && { num_subjects: keys }),
      ...(gaps > 0 && { num_deleted: gaps }),
    };
    if (firstMessage !== undefined || versions === 0 || ++pageCount > maxFirstSeqSearchPages) break;
  }
  return state;
}

/** Each key counts as one message. The sequences stay 0, because the revisions of two keys have no order. */
async function shardedStateOf(
  { bucketCounter }: JetStreamDeps,
  bucket: MapBucket,
  map: ClusterMap,
): Promise<StreamState> {
  const { keys, bytes } = await bucketCounter.totalsOf(bucket, map);
  return { ...emptyState, messages: keys, bytes, ...(keys > 0 && { num_subjects: keys }) };
}

/** `isNew`: the bucket was just created, so it is empty. */
export const streamInfoOf = async (bucket: MapBucket, map: ClusterMap, deps: JetStreamDeps, isNew = false) => ({
  config: configOf(bucket, map, deps.servers?.hasOldServer),
  created: formatTime(bucket.createdAtMs),
  state: isNew
    ? emptyState
    : await (isOrdered(bucket) ? orderedStateOf(deps, bucket) : shardedStateOf(deps, bucket, map)),
  ts: formatTime(deps.clock.wallMs()),
});

export type StreamInfo = Awaited<ReturnType<typeof streamInfoOf>>;

export async function handleStreamInfo(
  deps: JetStreamDeps,
  stream: string,
  request: { readonly subjects_filter?: unknown; readonly deleted_details?: unknown },
): Promise<StreamInfo | JetStreamRefusal> {
  const name = bucketNameOfStream(stream);
  if (name === undefined) return streamNotFound;
  const map = await deps.router.latestMap(hasBucket(name));
  return withBucket(deps.router, name, async (bucket) => {
    if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.INFO', bucket);
    const info = await streamInfoOf(bucket, map, deps);
    const { num_subjects: keys, num_deleted: gaps }: StreamState = info.state;
    // A user that is limited to some keys may ask for the info.
    if (request.subjects_filter && keys)
      return badRequest('subjects_filter is not supported: list the keys with a consumer');
    if (request.deleted_details && gaps) return badRequest('deleted_details is not supported');
    return info;
  });
}

/** The buckets that JetStream clients can use, sorted by name. */
export const streamBucketsIn = ({ buckets }: ClusterMap): readonly MapBucket[] =>
  buckets
    .filter(({ isRemoved, merging }) => !isRemoved && merging === undefined)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
