/**
 * Turns admin commands for secondary indexes into drafts of cluster map changes. The functions are pure, and each
 * throws if its command is invalid.
 */

import { type Feature, RingraftError, supports } from '../../../base/index.js';
import { parseIndexSource } from '../../../protocol/indexes/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  featureLevelOf,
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
  const unique = command.unique === true ? { unique: 'building' as const } : {};
  if (command.unique === true) {
    checkFeatureLevel(map, 'unique indexes', 'uniqueIndexes');
    const isGatesIdTaken =
      removedBucketsOf(map).has(gatesBucketId) || map.buckets.some(({ id }) => id === gatesBucketId);
    if (isGatesIdTaken)
      throw badRequest(
        `this cluster cannot have unique indexes: they require bucket id ${gatesBucketId}, which one of its buckets has used`,
      );
  }
  const existingIndex = indexes.find(({ name }) => name === command.index);
  if (existingIndex?.on === command.on) {
    if (command.unique !== true || existingIndex.unique !== undefined) return undefined;
    return indexChangeDraft(
      bucket,
      withIndex(indexes, { ...existingIndex, ...unique }),
      `index ${command.index} is being made unique`,
    );
  }
  if (existingIndex !== undefined) {
    const message = `bucket ${bucket.name} already has an index ${existingIndex.name} on ${existingIndex.on}. Drop it first, or choose another name`;
    throw new RingraftError('CONFLICT', message);
  }
  checkFeatureLevel(map, 'indexes', 'indexes');
  if (indexes.length >= maxIndexesPerBucket)
    throw badRequest(`bucket ${bucket.name} already has the maximum of ${maxIndexesPerBucket} indexes. Drop one first`);
  const totalIndexes = map.buckets.reduce((sum, otherBucket) => sum + (otherBucket.indexes?.length ?? 0), 0);
  if (totalIndexes >= maxClusterIndexes)
    throw badRequest(`the cluster already has the maximum of ${maxClusterIndexes} indexes. Drop one first`);
  const newIndexes = withIndex(indexes, { name: command.index, on: command.on, id: map.epoch + 1, ...unique });
  return indexChangeDraft(
    bucket,
    newIndexes,
    `${command.unique === true ? 'unique ' : ''}index ${command.index} over ${command.on}`,
  );
}

function checkFeatureLevel(map: ClusterMap, subject: string, feature: Feature): void {
  if (supports(featureLevelOf(map), feature)) return;
  throw levelTooLowError(map, feature, `${subject} require`);
}

/** Adds or replaces an index, keeping the list sorted by name. */
const withIndex = (indexes: readonly BucketIndex[], newIndex: BucketIndex): readonly BucketIndex[] =>
  [...indexes.filter(({ name }) => name !== newIndex.name), newIndex].sort((a, b) => (a.name < b.name ? -1 : 1));

const uniquenessSummaries = {
  checking: 'now refuses duplicate values',
  kept: 'is unique',
  none: 'is not unique',
} as const;

/** Returns undefined if the index is already in that state. */
export function setUnique(
  map: ClusterMap,
  { name, index: indexName, unique }: IndexCommand<'setUnique'>,
): ChangeDraft | undefined {
  const bucket = bucketOf(map, name);
  const { unique: previousState, ...index } = findIndex(bucket, indexName);
  const currentState = previousState ?? 'none';
  // A mirror does not enforce uniqueness, so it may have received duplicates since the last check.
  const isStillUnique = currentState === 'kept' && bucket.mirror === undefined;
  if (currentState === unique || (isStillUnique && unique === 'checking')) return undefined;
  if (unique !== 'none' && previousState === undefined)
    throw badRequest(`index ${indexName} of bucket ${name} is not a unique index. Create it again as unique`);
  if (unique === 'kept' && previousState !== 'checking')
    throw badRequest(`index ${indexName} has not been checked for duplicate values yet. Create it again as unique`);
  const updatedIndex = unique === 'none' ? index : { ...index, unique };
  return indexChangeDraft(
    bucket,
    withIndex(bucket.indexes ?? [], updatedIndex),
    `index ${indexName} ${uniquenessSummaries[unique]}`,
  );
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
