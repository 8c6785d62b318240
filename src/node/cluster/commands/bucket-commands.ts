/**
 * Turns admin commands for buckets into drafts of cluster map changes. The functions are pure, and each throws if its
 * command is invalid.
 */

import { bucketId, type IdRange, IdRanges, notInClusterError, RingraftError } from '../../../base/index.js';
import {
  bucketKindAdvice,
  type ClusterMap,
  checkNewBucketName,
  checkTotalLabelBytes,
  findLiveBucket,
  type ManagerRequest,
  type MapBucket,
  type Merging,
  maxBuckets,
  maxLifetimeBuckets,
  normalizeBucket,
  removedBucketsOf,
} from '../../../protocol/wire/index.js';
import type { ChangeDraft } from '../map/map-keeper.js';
import { badRequest } from './admin-commands.js';
import { resolveBucketSettings } from './bucket-settings.js';

type ManagerBucketRequest<Op extends string> = Extract<ManagerRequest, { readonly op: Op }>;

export function bucketOf(map: ClusterMap, name: string): MapBucket {
  const bucket = findLiveBucket(map.buckets, name);
  if (bucket !== undefined) return bucket;
  throw notInClusterError(map.cluster, 'bucket', name);
}

/** Formats the given settings for the change history. */
const formatSettings = (requested: object): string =>
  Object.entries(requested)
    .map(([name, value]) => (name === 'description' || name === 'metadata' ? name : `${name}=${JSON.stringify(value)}`))
    .join(', ');

export function createBucket(
  map: ClusterMap,
  command: ManagerBucketRequest<'createBucket'>,
  wallMs?: number,
): ChangeDraft {
  const { op: _op, name, ringTag, ...requested } = command;
  checkNewBucketName(name);
  const existingBucket = findLiveBucket(map.buckets, name);
  if (existingBucket !== undefined) {
    const isSharded = existingBucket.ordered !== true && existingBucket.merging === undefined;
    const advice =
      isSharded && (requested.ordered === true || requested.mode === 'leaderless') ? `. ${bucketKindAdvice}` : '';
    throw new RingraftError('CONFLICT', `bucket ${name} already exists${advice}`);
  }
  if (map.buckets.length >= maxBuckets)
    throw badRequest(`the cluster already has the maximum of ${maxBuckets} buckets. Remove one first`);
  const settings = resolveBucketSettings(requested, map.replication, undefined, map.epoch + 1);
  const createdAtMs = settings.ordered === true ? wallMs : undefined;
  const bucket = normalizeBucket({ ...settings, id: nextBucketId(map), name, ringTag, createdAtMs });
  checkTotalLabelBytes([...map.buckets, bucket]);
  const details = formatSettings(requested);
  return {
    kind: 'bucketCreated',
    summary: `bucket ${name} (${bucket.id})${details === '' ? '' : `: ${details}`}`,
    buckets: [bucket],
  };
}

/**
 * Returns the id after the highest one ever used. Once the maximum id has been used, returns the lowest that never was.
 */
function nextBucketId(map: ClusterMap): MapBucket['id'] {
  const usedIds = removedBucketsOf(map).union(IdRanges.of(map.buckets.map(({ id }) => id)));
  const lastUsedId = usedIds.ranges.at(-1)?.[1] ?? 0;
  if (lastUsedId < maxLifetimeBuckets) return bucketId(lastUsedId + 1);
  const firstRange = usedIds.ranges[0] as IdRange;
  const id = firstRange[0] > 1 ? 1 : firstRange[1] + 1;
  if (id <= maxLifetimeBuckets) return bucketId(id);
  throw badRequest(
    `the cluster has used all ${maxLifetimeBuckets} bucket ids, and ids of removed buckets are not reused. Use an existing bucket, or restore a backup into a new cluster`,
  );
}

export function configureBucket(
  map: ClusterMap,
  command: ManagerBucketRequest<'configureBucket'>,
): ChangeDraft | undefined {
  const { op: _op, name, ...requested } = command;
  const existingBucket = bucketOf(map, name);
  const settings = resolveBucketSettings(requested, map.replication, existingBucket, map.epoch + 1);
  const bucket = normalizeBucket({ ...settings, id: existingBucket.id, name });
  if (JSON.stringify(bucket) === JSON.stringify(normalizeBucket(existingBucket))) return undefined;
  checkTotalLabelBytes(map.buckets.map((otherBucket) => (otherBucket === existingBucket ? bucket : otherBucket)));
  return {
    kind: 'bucketChanged',
    summary: `bucket ${name} (${existingBucket.id}): ${formatSettings(requested)}`,
    buckets: [bucket],
  };
}

/** A rename can replace the bucket that had the name. The renamed bucket lists at most this many such predecessors. */
const maxReplacedBucketIds = 16;

function replacesField(otherBucket: MapBucket | undefined): Pick<MapBucket, 'replaces'> {
  if (otherBucket === undefined) return {};
  return { replaces: [otherBucket.id, ...(otherBucket.replaces ?? [])].slice(0, maxReplacedBucketIds) };
}

export function renameBucket(map: ClusterMap, command: ManagerBucketRequest<'renameBucket'>): ChangeDraft | undefined {
  const { name, to, replace = false } = command;
  checkNewBucketName(to);
  const existingBucket = bucketOf(map, name);
  if (name === to) return undefined;
  const otherBucket = findLiveBucket(map.buckets, to);
  if (otherBucket !== undefined && !replace) throw new RingraftError('CONFLICT', `bucket ${to} already exists`);
  const removedBuckets = otherBucket === undefined ? [] : [{ ...otherBucket, isRemoved: true }];
  const details = otherBucket === undefined ? '' : `, replacing bucket id ${otherBucket.id}`;
  return {
    kind: 'bucketChanged',
    summary: `bucket ${name} (${existingBucket.id}) was renamed to ${to}${details}`,
    buckets: [{ ...existingBucket, name: to, ...replacesField(otherBucket) }, ...removedBuckets],
  };
}

export function recreateMirror(
  map: ClusterMap,
  { name, id }: ManagerBucketRequest<'renewMirror'>,
  wallMs: number,
): ChangeDraft | undefined {
  const existingBucket = bucketOf(map, name);
  if (existingBucket.id !== id || existingBucket.mirror === undefined) return undefined;
  if (existingBucket.ordered !== true)
    throw badRequest(`cannot recreate mirror ${name}: only an ordered mirror is recreated for a resync`);
  const bucket = normalizeBucket({
    ...existingBucket,
    ...replacesField(existingBucket),
    id: nextBucketId(map),
    indexes: [],
    createdAtMs: wallMs,
  });
  return {
    kind: 'bucketCreated',
    summary: `bucket ${name} (${bucket.id}) replaces bucket id ${id}, to resync the mirror`,
    buckets: [bucket, { ...existingBucket, isRemoved: true }],
  };
}

/** The settings for a new leaderless bucket, which begins at this epoch and has never been shared. */
const newLeaderlessSettings = (since: number, { sharedSince: _, ...merging }: Merging): Merging => ({
  ...merging,
  since,
});

export function replaceWithEmptyBuckets(
  map: ClusterMap,
  { ids }: Extract<ManagerRequest, { readonly op: 'renewBuckets' }>,
  wallMs: number,
): ChangeDraft | undefined {
  const requestedIds = new Set(ids);
  const oldBuckets = map.buckets.filter(({ id, isRemoved }) => !isRemoved && requestedIds.has(id));
  if (oldBuckets.length === 0) return undefined;
  const newBuckets: MapBucket[] = [];
  for (const {
    ringTag: _tag,
    createdAtMs: _at,
    indexes: _indexes,
    replaces: _replaces,
    ...keptSettings
  } of oldBuckets) {
    if (keptSettings.mirror !== undefined)
      throw badRequest(`cannot empty bucket ${keptSettings.name}: it is a mirror. Promote or remove it first`);
    const id = nextBucketId({ ...map, buckets: [...map.buckets, ...newBuckets] });
    const createdAtMs = keptSettings.ordered === true ? wallMs : undefined;
    const merging = keptSettings.merging && newLeaderlessSettings(map.epoch + 1, keptSettings.merging);
    newBuckets.push(normalizeBucket({ ...keptSettings, id, createdAtMs, merging }));
  }
  return {
    kind: 'bucketCreated',
    summary: `empty buckets replace ${oldBuckets.map(({ name, id }) => `${name} (${id})`).join(', ')}`,
    buckets: [...newBuckets, ...oldBuckets.map((bucket) => ({ ...bucket, isRemoved: true }))],
  };
}

export function removeBucket(map: ClusterMap, { name }: ManagerBucketRequest<'removeBucket'>): ChangeDraft {
  const existingBucket = bucketOf(map, name);
  return {
    kind: 'bucketRemoved',
    summary: `bucket ${name} (${existingBucket.id}), with all its keys`,
    buckets: [{ ...existingBucket, isRemoved: true }],
  };
}
