/**
 * Turns admin commands for secondary indexes into drafts of cluster map changes. The functions are pure, and each
 * throws if its command is invalid.
 */

import { isDeepStrictEqual } from 'node:util';
import { type Feature, RingraftError, supports } from '../../../base/index.js';
import { parseIndexSource } from '../../../protocol/indexes/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  featureLevelOf,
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
import { levelTooLowError } from './level-refusal.js';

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
  if (command.onDuplicates !== undefined) {
    if (command.unique !== true) throw badRequest('createIndex: onDuplicates requires unique');
    checkFeatureLevel(map, 'checks of unique indexes by the manager', 'uniqueChecks');
  }
  const existingIndex = indexes.find(({ name }) => name === command.index);
  if (existingIndex?.on === command.on)
    return draftIndexUpdate(bucket, existingIndex, asDeclared(map, bucket, existingIndex, command));
  if (existingIndex !== undefined) {
    const message = `bucket ${bucket.name} already has an index ${existingIndex.name} on ${existingIndex.on}. Drop it first with \`kvctl bucket index ${bucket.name} ${existingIndex.name} --drop\`, or choose another name`;
    throw new RingraftError('CONFLICT', message);
  }
  checkFeatureLevel(map, 'indexes', 'indexes');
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
  checkFeatureLevel(map, 'unique indexes', 'uniqueIndexes');
  const isGatesIdTaken = removedBucketsOf(map).has(gatesBucketId) || map.buckets.some(({ id }) => id === gatesBucketId);
  if (isGatesIdTaken)
    throw badRequest(
      `this cluster cannot have unique indexes: they require bucket id ${gatesBucketId}, which one of its buckets has used`,
    );
}

/** A declaration joins the check that is due, if there is one. */
const checkFor = (map: ClusterMap, { check, hasClientCheck }: BucketIndex): NonNullable<BucketIndex['check']> =>
  check ?? { epoch: map.epoch + 1, ...(hasClientCheck && { followsClientCheck: true }) };

function asDeclared(
  map: ClusterMap,
  bucket: MapBucket,
  index: BucketIndex,
  { unique: isUnique, onDuplicates }: IndexCommand<'createIndex'>,
): BucketIndex {
  if (isUnique !== true) return index;
  const { unique = 'building' } = index;
  const check = checkFor(map, index);
  if (onDuplicates === 'enforce' && bucket.mirror !== undefined) {
    // This is a promotion. A mirror does not enforce uniqueness, so no earlier check counts.
    const state = unique === 'kept' ? 'checking' : unique;
    return { ...index, unique: state, check: { epoch: map.epoch + 1, keepsEnforcing: true } };
  }
  if (onDuplicates === undefined || unique === 'kept') return { ...index, unique };
  return { ...index, unique, check: onDuplicates === 'enforce' ? { ...check, keepsEnforcing: true } : check };
}

function checkFeatureLevel(map: ClusterMap, subject: string, feature: Feature): void {
  if (supports(featureLevelOf(map), feature)) return;
  throw levelTooLowError(map, feature, `${subject} require`);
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

/**
 * A step of a client that checks the index itself. Its verdict does not say which check it belongs to, so it may be
 * outdated. From feature level 18, `kept` therefore only makes sure that the manager's own check is due. Without
 * `mayBeLateVerdict`, `none` is a request to remove the constraint.
 */
export function setUnique(
  map: ClusterMap,
  { name, index: indexName, unique }: IndexCommand<'setUnique'>,
  mayBeLateVerdict: (indexId: number) => boolean = () => true,
): ChangeDraft | undefined {
  const bucket = bucketOf(map, name);
  const index = findIndex(bucket, indexName);
  const changeTo = (fields: Partial<BucketIndex>) =>
    draftIndexUpdate(bucket, index, { ...withoutConstraint(index), ...fields });
  // A mirror does not enforce uniqueness, so it may have received duplicates since the last check.
  const isMirror = bucket.mirror !== undefined;
  if (index.unique === 'kept' && (!isMirror || unique === 'kept')) {
    if (unique !== 'none') return undefined;
    if (!mayBeLateVerdict(index.id)) return changeTo({});
    const message = `another check has just found no duplicates in index ${indexName} of bucket ${name}, so it stays unique. Create it again to go on. To remove the constraint, drop the index, or repeat this request in a minute`;
    throw new RingraftError('CONFLICT', message);
  }
  if (unique === 'none') return changeTo({});
  const hasManagerChecks = supports(featureLevelOf(map), 'uniqueChecks');
  // The manager's check for another client may have removed the constraint since this client declared it.
  if (hasManagerChecks && unique === 'checking') checkUniqueSupported(map);
  else if (index.unique === undefined)
    throw badRequest(`index ${indexName} of bucket ${name} is not a unique index. Create it again as unique`);
  if (unique === 'kept' && index.unique !== 'checking')
    throw badRequest(`index ${indexName} has not been checked for duplicate values yet. Create it again as unique`);
  if (!hasManagerChecks || (isMirror && unique === 'kept')) return changeTo({ unique });
  return changeTo({ unique: 'checking', hasClientCheck: true, ...(!isMirror && { check: checkFor(map, index) }) });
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
  const keepsEnforcing = check?.keepsEnforcing === true || index.hasClientCheck === true;
  return draftIndexUpdate(bucket, index, keepsEnforcing ? checkedIndex : withoutConstraint(index));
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
