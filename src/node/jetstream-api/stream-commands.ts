/**
 * Creates, updates and deletes buckets for JetStream clients.
 *
 * Invariant: without `managesBuckets` nothing changes, because the logins of release 0.2 permit these subjects to every
 * application of a bucket. A request for the settings that the bucket has still succeeds, since many programs create their
 * bucket at every start.
 */

import { afterEffect, isRingraftError } from '../../base/index.js';
import { runBucketCommand } from '../../client/admin/index.js';
import {
  type ClusterMap,
  echoedIn,
  echoedOf,
  filterOfAll,
  isDeclared,
  liveBucket,
  type MapBucket,
  withoutEcho,
} from '../../protocol/wire/index.js';
import { isOrdered } from '../watch/index.js';
import {
  mirrorDirectWithoutMirror,
  noStream,
  otherConfiguration,
  otherStorage,
  otherStreamName,
  type Refusal,
  unserved,
} from './errors.js';
import { dropMessages } from './purges.js';
import {
  differences,
  type StreamConfig,
  settingsFor,
  type WantedSettings,
  wantedSettings,
  whyUnserved,
  withoutPlacement,
} from './stream-config.js';
import { infoOf, type StreamInfo } from './stream-info.js';
import { bucketOf, leaderlessRefusal, type StreamParts } from './streams.js';

type Operation = 'STREAM.CREATE' | 'STREAM.UPDATE';

/** Clients wait five seconds. */
const managerMs = 4500;
const orAllow = 'or set jetstreamManagesBuckets in the configuration of the nodes';

export async function configureStream(
  parts: StreamParts,
  operation: Operation,
  stream: string,
  config: StreamConfig,
  isRepeated = false,
): Promise<StreamInfo | Refusal> {
  if ((config.name ?? stream) !== stream) return otherStreamName;
  if (config.mirror_direct && !config.mirror) return mirrorDirectWithoutMirror;
  const name = bucketOf(stream);
  if (name === undefined) {
    return unserved(operation, 'Ringraft does not support streams: this domain has only key-value buckets');
  }
  const { map } = await parts.client.map();
  const known = liveBucket(map.buckets, name);
  if (known === undefined && !parts.managesBuckets) {
    return unserved(
      operation,
      `bucket ${name} does not exist, and JetStream clients may not create buckets; run kvctl bucket create ${name}, ${orAllow}`,
    );
  }
  if (known?.merging !== undefined) return leaderlessRefusal(operation, known);
  const isUpdate = operation === 'STREAM.UPDATE' && parts.managesBuckets;
  // Programs for release 0.2 open an administrator's bucket with labels and replicas that it lacks. The response has the real ones.
  const isSharded = known !== undefined && known.ordered !== true;
  const isUnlabelled = isSharded && known.description === undefined && withoutEcho(known.metadata) === undefined;
  const ignoresLabels = !parts.managesBuckets || (isUnlabelled && !isUpdate);
  const wanted = wantedSettings(ignoresLabels ? { ...config, description: null, metadata: null } : config);
  if ('error' in wanted) return wanted;
  if (known !== undefined && !isUpdate) return unchanged(parts, map, known, config, wanted);
  if (known === undefined && isUpdate) return noStream;
  const why = whyUnserved(name, isSharded ? withoutPlacement(config) : config, map.replication);
  if (why !== undefined) return unserved(operation, why);
  const storage = known !== undefined && isDeclared(known) ? echoedIn(known)?.storage : undefined;
  if (storage !== undefined && storage !== echoedOf(config).storage) return otherStorage;
  if (known?.evict !== undefined && wanted.maxBytes === 0) {
    return unserved(operation, `bucket ${name} is a cache, and would lose its eviction policy: keep max_bytes`);
  }
  const op = known === undefined ? 'createBucket' : 'configureBucket';
  let isConfigured = false;
  try {
    const { bucket } = await runBucketCommand(
      parts.client,
      { op, name, ...settingsFor(config, wanted, known, map) },
      managerMs,
    );
    isConfigured = true;
    if (isOrdered(bucket) && wanted.history < (known?.history ?? 1))
      await dropMessages(parts, bucket, filterOfAll(['>']), (revisions) => revisions.slice(0, -wanted.history));
    return await infoOf(bucket, map, parts, known === undefined);
  } catch (error) {
    if (isConfigured) throw afterEffect(error, 'the bucket has the new settings');
    if (!isRingraftError(error, 'CONFLICT') || isRepeated) throw error;
    // Another client has created it meanwhile.
    return configureStream(parts, operation, stream, config, true);
  }
}

async function unchanged(
  parts: StreamParts,
  map: ClusterMap,
  bucket: MapBucket,
  config: StreamConfig,
  wanted: WantedSettings,
): Promise<StreamInfo | Refusal> {
  const { name } = bucket;
  const different = differences(config, wanted, bucket, parts.managesBuckets);
  if (different.length === 0) return infoOf(bucket, map, parts);
  const how = parts.managesBuckets ? 'Update it instead' : `To change it, run kvctl bucket config ${name}, ${orAllow}`;
  return otherConfiguration(`${different.join('; ')}. ${how}`);
}

export async function deleteStream({ client, managesBuckets }: StreamParts, stream: string): Promise<object | Refusal> {
  const name = bucketOf(stream);
  if (!managesBuckets) {
    return unserved(
      'STREAM.DELETE',
      `JetStream clients may not remove buckets; run kvctl bucket rm ${name ?? '<bucket>'}, ${orAllow}`,
    );
  }
  const bucket = name === undefined ? undefined : liveBucket((await client.map()).map.buckets, name);
  if (bucket === undefined) return noStream;
  if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.DELETE', bucket);
  await runBucketCommand(client, { op: 'removeBucket', name: bucket.name }, managerMs);
  return { success: true };
}
