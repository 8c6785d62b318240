/**
 * Turns admin commands for buckets into drafts of cluster map changes. The functions are pure, and each throws if its
 * command is invalid.
 */

import {
  bucketId,
  type Feature,
  type IdRange,
  IdRanges,
  levelFor,
  notInCluster,
  RingraftError,
  supports,
} from '../../base/index.js';
import {
  bucketSettingList,
  type ClusterMap,
  checkLabels,
  checkNewBucketName,
  kindAdvice,
  levelOf,
  liveBucket,
  type ManagerRequest,
  type MapBucket,
  type Merging,
  maxBuckets,
  maxBucketsEver,
  maxOrdinaryValueBytes,
  type RequestedBucketSettings,
  removedBucketsOf,
  usesSetting,
  wholeBucket,
} from '../../protocol/wire/index.js';
import { bad } from './admin-commands.js';
import { checkOrigin } from './bucket-origin.js';
import { requestedSettings } from './bucket-settings.js';
import { levelTooLow, upgradeAdvice } from './level-refusal.js';
import type { ChangeDraft } from './map-keeper.js';

type BucketCommand<Op extends string> = Extract<ManagerRequest, { readonly op: Op }>;

export function bucketOf(map: ClusterMap, name: string): MapBucket {
  const bucket = liveBucket(map.buckets, name);
  if (bucket !== undefined) return bucket;
  throw notInCluster(map.cluster, 'bucket', name);
}

/** Formats the given settings for the change history. */
const wordsOf = (set: object): string =>
  Object.entries(set)
    .map(([name, value]) => (name === 'description' || name === 'metadata' ? name : `${name}=${JSON.stringify(value)}`))
    .join(', ');

export function createBucket(map: ClusterMap, order: BucketCommand<'createBucket'>, wallMs?: number): ChangeDraft {
  const { op: _op, name, ringTag, ...set } = order;
  checkNewBucketName(name, levelOf(map));
  const known = liveBucket(map.buckets, name);
  if (known !== undefined) {
    const isSharded = known.ordered !== true && known.merging === undefined;
    const advice = isSharded && (set.ordered === true || set.mode === 'leaderless') ? `. ${kindAdvice}` : '';
    throw new RingraftError('CONFLICT', `bucket ${name} already exists${advice}`);
  }
  checkBucketCount(map);
  const settings = requestedSettings(set, map.replication, undefined, map.epoch + 1);
  const createdAtMs = settings.ordered === true ? wallMs : undefined;
  const bucket = wholeBucket({ ...settings, id: unusedId(map), name, ringTag, createdAtMs });
  checkLevel(map, bucket);
  checkLabels([...map.buckets, bucket]);
  checkOrigin(map, bucket);
  const words = wordsOf(set);
  return {
    kind: 'bucketCreated',
    summary: `bucket ${name} (${bucket.id})${words === '' ? '' : `: ${words}`}`,
    buckets: [bucket],
  };
}

function checkBucketCount(map: ClusterMap): void {
  if (map.buckets.length < maxBuckets) return;
  const live = map.buckets.filter(({ isRemoved }) => !isRemoved).length;
  if (live >= maxBuckets) throw bad(`the cluster already has the maximum of ${maxBuckets} buckets. Remove one first`);
  const message =
    `the cluster has reached the maximum of ${maxBuckets} buckets: it has ${live}, but removed ones count too ` +
    `below feature level ${levelFor('bucketIdRanges')}, and it is at ${levelOf(map)}. ${upgradeAdvice}`;
  throw bad(message);
}

/** The newest feature that a bucket needs, if any. */
export function featureOfBucket(bucket: RequestedBucketSettings): Feature | undefined {
  const features = bucketSettingList.flatMap((setting) => (usesSetting(bucket, setting) && setting.feature) || []);
  if ((bucket.maxValueBytes ?? 0) > maxOrdinaryValueBytes) features.push('largeValues');
  if (bucket.mode === 'leaderless') features.push(bucket.mirror ? 'sharedBuckets' : 'leaderlessBuckets');
  else if (bucket.mirror) features.push('mirrors');
  return features.sort((a, b) => levelFor(b) - levelFor(a))[0];
}

const needWords: Partial<Record<Feature, string>> = {
  caches: 'maxBytes, evict and cacheEvict require',
  sharedBuckets: 'buckets that two sites write require',
  mirrors: 'mirrors require',
  leaderlessBuckets: 'leaderless buckets require',
  history: 'history requires',
  orderedBuckets: 'ordered buckets require',
  bucketLabels: 'description and metadata require',
  largeValues: `a maxValueBytes above ${maxOrdinaryValueBytes} requires`,
  announcements: 'change announcements require',
};

function checkLevel(map: ClusterMap, bucket: MapBucket): void {
  const needed = featureOfBucket(bucket);
  if (needed === undefined || supports(levelOf(map), needed)) return;
  throw levelTooLow(map, needed, needWords[needed] ?? 'these settings require');
}

/**
 * Returns the id after the highest one ever used. Once the maximum id has been used, returns the lowest that never was.
 */
function unusedId(map: ClusterMap): MapBucket['id'] {
  const used = removedBucketsOf(map).and(IdRanges.of(map.buckets.map(({ id }) => id)));
  const last = used.ranges.at(-1)?.[1] ?? 0;
  if (last < maxBucketsEver) return bucketId(last + 1);
  const first = used.ranges[0] as IdRange;
  const id = first[0] > 1 ? 1 : first[1] + 1;
  if (id <= maxBucketsEver) return bucketId(id);
  throw bad(
    `the cluster has used all ${maxBucketsEver} bucket ids, and ids of removed buckets are not reused. Use an existing bucket, or restore a backup into a new cluster`,
  );
}

export function configureBucket(map: ClusterMap, order: BucketCommand<'configureBucket'>): ChangeDraft | undefined {
  const { op: _op, name, ...set } = order;
  const known = bucketOf(map, name);
  const settings = requestedSettings(set, map.replication, known, map.epoch + 1);
  const bucket = wholeBucket({ ...settings, id: known.id, name });
  if (JSON.stringify(bucket) === JSON.stringify(wholeBucket(known))) return undefined;
  checkLevel(map, bucket);
  checkLabels(map.buckets.map((other) => (other === known ? bucket : other)));
  checkOrigin(map, bucket, known);
  return { kind: 'bucketChanged', summary: `bucket ${name} (${known.id}): ${wordsOf(set)}`, buckets: [bucket] };
}

/** A rename can replace the bucket that had the name. The renamed bucket lists at most this many such predecessors. */
const maxReplaced = 16;

function replacing(map: ClusterMap, other: MapBucket | undefined): Pick<MapBucket, 'replaces'> {
  if (other === undefined || !supports(levelOf(map), 'orphanedLeases')) return {};
  return { replaces: [other.id, ...(other.replaces ?? [])].slice(0, maxReplaced) };
}

export function renameBucket(map: ClusterMap, order: BucketCommand<'renameBucket'>): ChangeDraft | undefined {
  const { name, to, replace = false } = order;
  checkNewBucketName(to, levelOf(map));
  const known = bucketOf(map, name);
  if (!supports(levelOf(map), 'bucketRenames')) {
    throw levelTooLow(map, 'bucketRenames', 'renaming a bucket requires');
  }
  if (name === to) return undefined;
  const other = liveBucket(map.buckets, to);
  if (other !== undefined && !replace) throw new RingraftError('CONFLICT', `bucket ${to} already exists`);
  const gone = other === undefined ? [] : [{ ...other, isRemoved: true }];
  const words = other === undefined ? '' : `, replacing bucket id ${other.id}`;
  return {
    kind: 'bucketChanged',
    summary: `bucket ${name} (${known.id}) was renamed to ${to}${words}`,
    buckets: [{ ...known, name: to, ...replacing(map, other) }, ...gone],
  };
}

export function renewMirror(
  map: ClusterMap,
  { name, id }: BucketCommand<'renewMirror'>,
  wallMs: number,
): ChangeDraft | undefined {
  const known = bucketOf(map, name);
  if (known.id !== id || known.mirror === undefined) return undefined;
  if (known.ordered !== true)
    throw bad(`cannot recreate mirror ${name}: only an ordered mirror is recreated for a resync`);
  const bucket = wholeBucket({
    ...known,
    ...replacing(map, known),
    id: unusedId(map),
    indexes: [],
    createdAtMs: wallMs,
  });
  return {
    kind: 'bucketCreated',
    summary: `bucket ${name} (${bucket.id}) replaces bucket id ${id}, to resync the mirror`,
    buckets: [bucket, { ...known, isRemoved: true }],
  };
}

/** The settings for a new leaderless bucket, which begins at this epoch and has never been shared. */
const mergingFrom = (since: number, { sharedSince: _, ...merging }: Merging): Merging => ({ ...merging, since });

export function renewBuckets(
  map: ClusterMap,
  { ids }: Extract<ManagerRequest, { readonly op: 'renewBuckets' }>,
  wallMs: number,
): ChangeDraft | undefined {
  if (!supports(levelOf(map), 'bucketRenewals')) {
    throw levelTooLow(map, 'bucketRenewals', 'replacing buckets with empty ones requires');
  }
  const wanted = new Set(ids);
  const old = map.buckets.filter(({ id, isRemoved }) => !isRemoved && wanted.has(id));
  if (old.length === 0) return undefined;
  const renewed: MapBucket[] = [];
  for (const { ringTag: _tag, createdAtMs: _at, indexes: _indexes, replaces: _replaces, ...kept } of old) {
    if (kept.mirror !== undefined)
      throw bad(`cannot empty bucket ${kept.name}: it is a mirror. Promote or remove it first`);
    const id = unusedId({ ...map, buckets: [...map.buckets, ...renewed] });
    const createdAtMs = kept.ordered === true ? wallMs : undefined;
    const merging = kept.merging && mergingFrom(map.epoch + 1, kept.merging);
    renewed.push(wholeBucket({ ...kept, id, createdAtMs, merging }));
  }
  return {
    kind: 'bucketCreated',
    summary: `empty buckets replace ${old.map(({ name, id }) => `${name} (${id})`).join(', ')}`,
    buckets: [...renewed, ...old.map((bucket) => ({ ...bucket, isRemoved: true }))],
  };
}

export function removeBucket(map: ClusterMap, { name }: BucketCommand<'removeBucket'>): ChangeDraft {
  const known = bucketOf(map, name);
  return {
    kind: 'bucketRemoved',
    summary: `bucket ${name} (${known.id}), with all its keys`,
    buckets: [{ ...known, isRemoved: true }],
  };
}
