/**
 * Creates, updates and deletes buckets for JetStream clients.
 *
 * Invariant: without `managesBuckets` nothing changes, because stored logins may permit these subjects to every
 * application of a bucket. A request for the settings that the bucket has still succeeds, since many programs create their
 * bucket at every start.
 */

import { isRingraftError, RingraftError, withUnknownOutcome } from '../../base/index.js';
import { isOrdered } from '../../node/watch/index.js';
import {
  bucketCreateCommand,
  type ClusterMap,
  combineFilters,
  echoedSettingsOf,
  findLiveBucket,
  hasDeclaredSettings,
  type MapBucket,
  storedEchoedSettings,
  visibleMetadata,
} from '../../protocol/wire/index.js';
import { hasBucket, runBucketCommand } from '../../router/admin-tasks/index.js';
import {
  configMismatch,
  type JetStreamRefusal,
  mirrorDirectWithoutMirror,
  storageTypeMismatch,
  streamNameMismatch,
  streamNotFound,
  unsupported,
} from './errors.js';
import { dropMessages } from './purges.js';
import {
  describeMismatches,
  parseStreamSettings,
  type RequestedStreamSettings,
  type StreamConfig,
  settingsFor,
  unsupportedReason,
  withoutPlacement,
} from './stream-config.js';
import { type StreamInfo, streamInfoOf } from './stream-info.js';
import { bucketNameOfStream, type JetStreamDeps, leaderlessRefusal } from './streams.js';

type Operation = 'STREAM.CREATE' | 'STREAM.UPDATE';

/** Clients wait five seconds. */
const managerTimeoutMs = 4500;
const manageBucketsHint = 'or set jetstreamManagesBuckets in the configuration of the nodes';

/** Each further attempt needs another client to create the bucket and remove it again in between. */
const maxAttempts = 3;

/** Either the bucket stays as it is, or it is created or changed. */
type StreamPlan =
  | { readonly unchangedBucket: MapBucket }
  | { readonly existingBucket: MapBucket | undefined; readonly requested: RequestedStreamSettings };

export async function configureStream(
  deps: JetStreamDeps,
  operation: Operation,
  stream: string,
  config: StreamConfig,
): Promise<StreamInfo | JetStreamRefusal> {
  if ((config.name ?? stream) !== stream) return streamNameMismatch;
  if (config.mirror_direct && !config.mirror) return mirrorDirectWithoutMirror;
  const name = bucketNameOfStream(stream);
  if (name === undefined) {
    return unsupported(operation, 'Ringraft does not support streams: this domain has only key-value buckets');
  }
  const planFor = (map: ClusterMap) => planStream(deps, operation, name, config, map);
  const isMalformed = 'error' in parseStreamSettings({ ...config, description: null, metadata: null });
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const map = await deps.router.latestMap((nodeMap) => isMalformed || !('error' in planFor(nodeMap)));
    const plan = planFor(map);
    if ('error' in plan) return plan;
    if ('unchangedBucket' in plan) return streamInfoOf(plan.unchangedBucket, map, deps);
    const { existingBucket, requested } = plan;
    if (existingBucket !== undefined && requested.ttlMs !== existingBucket.ttlMs && (await hasKeys(deps, name)))
      return unsupported(operation, changedTtlReason(name));
    const op = existingBucket === undefined ? 'createBucket' : 'configureBucket';
    let isConfigured = false;
    try {
      const { bucket } = await runBucketCommand(
        deps.router,
        { op, name, ...settingsFor(config, requested, existingBucket, map) },
        managerTimeoutMs,
      );
      isConfigured = true;
      if (isOrdered(bucket) && requested.history < (existingBucket?.history ?? 1))
        await dropMessages(deps, bucket, combineFilters(['>']), (revisions) => revisions.slice(0, -requested.history));
      return await streamInfoOf(bucket, map, deps, existingBucket === undefined);
    } catch (error) {
      if (isConfigured) throw withUnknownOutcome(error, 'the bucket has the new settings');
      // After a conflict, another client has created the bucket meanwhile.
      if (!isRingraftError(error, 'CONFLICT')) throw error;
    }
  }
  // A client would take a conflict for a failed compare-and-swap.
  throw new RingraftError('BUSY', `other clients keep creating and removing bucket ${name}; retry`);
}

/** In JetStream a new `max_age` applies to the stored messages too, whereas a key keeps the expiry time of its write. */
const changedTtlReason = (name: string): string =>
  `cannot change max_age, because the keys of bucket ${name} would keep their expiry times; run kvctl bucket config ${name} --ttl DURATION to change the TTL of later writes only`;

async function hasKeys({ router }: JetStreamDeps, name: string): Promise<boolean> {
  const options = { limit: 1, keysOnly: true, consistency: 'linearizable', timeoutMs: managerTimeoutMs } as const;
  for await (const _ of router.scan(name, options)) return true;
  return false;
}

function planStream(
  deps: Pick<JetStreamDeps, 'managesBuckets'>,
  operation: Operation,
  name: string,
  config: StreamConfig,
  map: ClusterMap,
): StreamPlan | JetStreamRefusal {
  const existingBucket = findLiveBucket(map.buckets, name);
  if (existingBucket?.merging !== undefined) return leaderlessRefusal(operation, existingBucket);
  const isUpdate = operation === 'STREAM.UPDATE' && deps.managesBuckets;
  // A program may open an administrator's bucket with labels and replicas that it lacks. The response has the real ones.
  const isSharded = existingBucket !== undefined && existingBucket.ordered !== true;
  const isUnlabelled =
    isSharded && existingBucket.description === undefined && visibleMetadata(existingBucket.metadata) === undefined;
  const ignoresLabels = !deps.managesBuckets || (isUnlabelled && !isUpdate);
  const requested = parseStreamSettings(ignoresLabels ? { ...config, description: null, metadata: null } : config);
  if ('error' in requested) return requested;
  if (existingBucket !== undefined && !isUpdate) return confirmUnchanged(deps, existingBucket, config, requested);
  if (existingBucket === undefined && isUpdate) return streamNotFound;
  const ignoresPlacement = isSharded || !deps.managesBuckets;
  const reason = unsupportedReason(name, ignoresPlacement ? withoutPlacement(config) : config, map.replication);
  // This precedes the advice: some clients open any bucket that exists, and would take an empty one for their mirror.
  if (reason !== undefined) return unsupported(operation, reason);
  if (!deps.managesBuckets) {
    const command = bucketCreateCommand(name, { ...requested, ordered: true });
    return unsupported(
      operation,
      `bucket ${name} does not exist, and JetStream clients may not create buckets; run ${command}, ${manageBucketsHint}`,
    );
  }
  const storage =
    existingBucket !== undefined && hasDeclaredSettings(existingBucket)
      ? storedEchoedSettings(existingBucket)?.storage
      : undefined;
  if (storage !== undefined && storage !== echoedSettingsOf(config).storage) return storageTypeMismatch;
  if (existingBucket?.evict !== undefined && requested.maxBytes === 0) {
    return unsupported(operation, `bucket ${name} is a cache, and would lose its eviction policy: keep max_bytes`);
  }
  return { existingBucket, requested };
}

function confirmUnchanged(
  deps: Pick<JetStreamDeps, 'managesBuckets'>,
  bucket: MapBucket,
  config: StreamConfig,
  requested: RequestedStreamSettings,
): StreamPlan | JetStreamRefusal {
  const { name } = bucket;
  const mismatches = describeMismatches(config, requested, bucket, deps.managesBuckets);
  if (mismatches.length === 0) return { unchangedBucket: bucket };
  const advice = deps.managesBuckets
    ? 'Update it instead'
    : `To change it, run kvctl bucket config ${name}, ${manageBucketsHint}`;
  return configMismatch(`${mismatches.join('; ')}. ${advice}`);
}

export async function deleteStream(
  { router, managesBuckets }: JetStreamDeps,
  stream: string,
): Promise<object | JetStreamRefusal> {
  const name = bucketNameOfStream(stream);
  if (!managesBuckets) {
    return unsupported(
      'STREAM.DELETE',
      `JetStream clients may not remove buckets; run kvctl bucket rm ${name ?? '<bucket>'}, ${manageBucketsHint}`,
    );
  }
  if (name === undefined) return streamNotFound;
  const bucket = findLiveBucket((await router.latestMap(hasBucket(name))).buckets, name);
  if (bucket === undefined) return streamNotFound;
  if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.DELETE', bucket);
  await runBucketCommand(router, { op: 'removeBucket', name: bucket.name }, managerTimeoutMs);
  return { success: true };
}
