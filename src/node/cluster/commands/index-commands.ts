/**
 * Turns admin commands for secondary indexes into drafts of cluster map changes. The functions are pure, and each
 * throws if its command is invalid.
 */

import { isDeepStrictEqual } from 'node:util';
import { RingraftError } from '../../../base/index.js';
import { parseIndexSource } from '../../../protocol/indexes/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  findIndexById,
  gatesBucketId,
  type ManagerRequest,
  type MapBucket,
  maxClusterIndexes,
  maxIndexesPerBucket,
  normalizeBucket,
  removedBucketsOf,
} from '../../../protocol/wire/index.js';
import type { ChangeDraft } from '../map/map-keeper.js';
import { badRequest } from './admin-commands.js';
import { bucketOf } from './bucket-commands.js';

type IndexCommand<Op extends string> = Extract<ManagerRequest, { readonly op: Op }>;

/** Index names appear in conditions (`age>=18`) and in JSON. */
const namePattern = /^[A-Za-z_][A-Za-z0-9_-]{0,62}$/;

const indexChangeDraft = (bucket: MapBucket, indexes: readonly BucketIndex[], summary: string): ChangeDraft => ({
  kind: 'bucketChanged',
  summary: `bucket ${bucket.name} (${bucket.id}): ${summary}`,
  buckets: [normalizeBucket({ ...bucket, indexes })],
});

/** Returns undefined if the bucket already has this index. */
export function createIndex(map: ClusterMap, command: IndexCommand<'createIndex'>): ChangeDraft | undefined {
  const bucket = bucketOf(map, command.name);
  if (bucket.merging !== undefined) {
    throw badRequest(`bucket ${bucket.name} is leaderless, and cannot have indexes. Use a sharded or ordered bucket`);
  }
  if (!namePattern.test(command.index)) {
    throw badRequest(
      `invalid index name ${JSON.stringify(command.index)}: use up to 63 letters, digits, - and _, starting with a letter or _`,
    );
  }
  parseIndexSource(command.on);
  const { indexes = [] } = bucket;
  if (command.unique === true) checkUniqueSupported(map);
  else if (command.onDuplicates !== undefined) throw badRequest('createIndex: onDuplicates requires unique');
  const existingIndex = indexes.find(({ name }) => name === command.index);
  if (existingIndex?.on === command.on)
    return draftIndexUpdate(bucket, existingIndex, asDeclared(map, bucket, existingIndex, command));
  if (existingIndex !== undefined) {
    const message = `bucket ${bucket.name} already has an index ${existingIndex.name} on ${existingIndex.on}. Drop it first with \`kvctl bucket index ${bucket.name} ${existingIndex.name} --drop\`, or choose another name`;
    throw new RingraftError('CONFLICT', message);
  }
  if (indexes.length >= maxIndexesPerBucket)
    throw badRequest(`bucket ${bucket.name} already has the maximum of ${maxIndexesPerBucket} indexes. Drop one first`);
  const totalIndexes = map.buckets.reduce((sum, otherBucket) => sum + (otherBucket.indexes?.length ?? 0), 0);
  if (totalIndexes >= maxClusterIndexes)
    throw badRequest(`the cluster already has the maximum of ${maxClusterIndexes} indexes. Drop one first`);
  const newIndexes = withIndex(
    indexes,
    asDeclared(map, bucket, { name: command.index, on: command.on, id: map.epoch + 1 }, command),
  );
  return indexChangeDraft(
    bucket,
    newIndexes,
    `${command.unique === true ? 'unique ' : ''}index ${command.index} over ${command.on}`,
  );
}

function checkUniqueSupported(map: ClusterMap): void {
  const isGatesIdTaken = removedBucketsOf(map).has(gatesBucketId) || map.buckets.some(({ id }) => id === gatesBucketId);
  if (isGatesIdTaken)
    throw badRequest(
      `this cluster cannot have unique indexes: they require bucket id ${gatesBucketId}, which one of its buckets has used`,
    );
}

function asDeclared(
  map: ClusterMap,
  bucket: MapBucket,
  index: BucketIndex,
  { unique: isUnique, onDuplicates }: IndexCommand<'createIndex'>,
): BucketIndex {
  if (isUnique !== true) return index;
  // A declaration joins the check that is due, if there is one.
  const { unique = 'building', check = { epoch: map.epoch + 1 } } = index;
  if (onDuplicates === 'enforce' && bucket.mirror !== undefined) {
    // This is a promotion. A mirror does not enforce uniqueness, so no earlier check counts.
    const state = unique === 'kept' ? 'checking' : unique;
    return { ...index, unique: state, check: { epoch: map.epoch + 1, keepsEnforcing: true } };
  }
  if (onDuplicates === undefined || unique === 'kept') return { ...index, unique };
  return { ...index, unique, check: onDuplicates === 'enforce' ? { ...check, keepsEnforcing: true } : check };
}

/** Adds or replaces an index, keeping the list sorted by name. */
const withIndex = (indexes: readonly BucketIndex[], newIndex: BucketIndex): readonly BucketIndex[] =>
  [...indexes.filter(({ name }) => name !== newIndex.name), newIndex].sort((a, b) => (a.name < b.name ? -1 : 1));

const uniquenessSummaries = {
  building: 'is being made unique',
  checking: 'now refuses duplicate values',
  kept: 'is unique',
  none: 'is not unique',
} as const;

/** Returns undefined if nothing differs. */
function draftIndexUpdate(bucket: MapBucket, index: BucketIndex, updated: BucketIndex): ChangeDraft | undefined {
  if (isDeepStrictEqual(index, updated)) return undefined;
  const summary = `index ${index.name} ${uniquenessSummaries[updated.unique ?? 'none']}`;
  return indexChangeDraft(bucket, withIndex(bucket.indexes ?? [], updated), summary);
}

const withoutConstraint = ({ name, on, id }: BucketIndex): BucketIndex => ({ name, on, id });

export function removeUniqueConstraint(map: ClusterMap, command: IndexCommand<'setUnique'>): ChangeDraft | undefined {
  const bucket = bucketOf(map, command.name);
  const index = findIndex(bucket, command.index);
  return draftIndexUpdate(bucket, index, withoutConstraint(index));
}

/**
 * Maps of format 17 and lower name no checks, so one that was interrupted shows only in the state of its index. Returns
 * the buckets that have such an index, with its check due. An index that refuses duplicates goes on refusing them.
 */
export function resumeChecksOfMapWithoutChecks(map: ClusterMap): readonly MapBucket[] {
  const epoch = map.epoch + 1;
  const isUnchecked = ({ unique }: BucketIndex): boolean => unique === 'building' || unique === 'checking';
  const withCheck = (index: BucketIndex): BucketIndex =>
    isUnchecked(index)
      ? { ...index, check: { epoch, ...(index.unique === 'checking' && { keepsEnforcing: true }) } }
      : index;
  // A mirror's indexes are checked when it is promoted.
  return map.buckets.flatMap(({ indexes = [], ...bucket }) =>
    !bucket.isRemoved && bucket.mirror === undefined && indexes.some(isUnchecked)
      ? normalizeBucket({ ...bucket, indexes: indexes.map(withCheck) })
      : [],
  );
}

/** Names one check of the manager. */
export type CheckId = { readonly indexId: number; readonly epoch: number };

/** A step of the manager's check. Returns undefined if that check is no longer due. */
export function draftCheckStep(
  map: ClusterMap,
  { indexId, epoch }: CheckId,
  step: 'built' | 'allUnique' | 'hasDuplicates',
): ChangeDraft | undefined {
  const found = findIndexById(map.buckets, indexId);
  if (found?.index.check?.epoch !== epoch) return undefined;
  const { bucket, index } = found;
  if (step === 'built') return draftIndexUpdate(bucket, index, { ...index, unique: 'checking' });
  if (step === 'allUnique') return draftIndexUpdate(bucket, index, { ...withoutConstraint(index), unique: 'kept' });
  const { check, ...checkedIndex } = index;
  return draftIndexUpdate(bucket, index, check?.keepsEnforcing ? checkedIndex : withoutConstraint(index));
}

function findIndex(bucket: MapBucket, indexName: string): BucketIndex {
  const { indexes = [] } = bucket;
  const index = indexes.find(({ name }) => name === indexName);
  if (index !== undefined) return index;
  const names = indexes.map(({ name }) => name).join(', ');
  const hint = names === '' ? 'it has none' : `its indexes are: ${names}`;
  throw new RingraftError('NOT_FOUND', `bucket ${bucket.name} has no index ${JSON.stringify(indexName)}; ${hint}`);
}

export function dropIndex(map: ClusterMap, command: IndexCommand<'dropIndex'>): ChangeDraft {
  const bucket = bucketOf(map, command.name);
  const { id } = findIndex(bucket, command.index);
  const remainingIndexes = (bucket.indexes ?? []).filter((index) => index.id !== id);
  return indexChangeDraft(bucket, remainingIndexes, `index ${command.index} was dropped`);
}
