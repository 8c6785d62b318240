/**
 * Turns admin commands for secondary indexes into drafts of cluster map changes. The functions are pure, and each
 * throws if its command is invalid.
 */

import { type Feature, RingraftError, supports } from '../../base/index.js';
import { parseSource } from '../../protocol/indexes/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  gatesBucketId,
  levelOf,
  type ManagerRequest,
  type MapBucket,
  maxIndexes,
  maxIndexesOfCluster,
  removedBucketsOf,
  wholeBucket,
} from '../../protocol/wire/index.js';
import { bad } from './admin-commands.js';
import { bucketOf } from './bucket-commands.js';
import { levelTooLow } from './level-refusal.js';
import type { ChangeDraft } from './map-keeper.js';

type IndexCommand<Op extends string> = Extract<ManagerRequest, { readonly op: Op }>;

/** Index names appear in conditions (`age>=18`) and in JSON. */
const namePattern = /^[A-Za-z_][A-Za-z0-9_-]{0,62}$/;

const changed = (bucket: MapBucket, indexes: readonly BucketIndex[], summary: string): ChangeDraft => ({
  kind: 'bucketChanged',
  summary: `bucket ${bucket.name} (${bucket.id}): ${summary}`,
  buckets: [wholeBucket({ ...bucket, indexes })],
});

/** Returns undefined if the bucket already has this index. */
export function createIndex(map: ClusterMap, order: IndexCommand<'createIndex'>): ChangeDraft | undefined {
  const bucket = bucketOf(map, order.name);
  if (bucket.merging !== undefined) {
    throw bad(`bucket ${bucket.name} is leaderless, and cannot have indexes. Use a sharded or ordered bucket`);
  }
  if (!namePattern.test(order.index)) {
    throw bad(
      `invalid index name ${JSON.stringify(order.index)}: use up to 63 letters, digits, - and _, starting with a letter or _`,
    );
  }
  parseSource(order.on);
  const { indexes = [] } = bucket;
  const unique = order.unique === true ? { unique: 'building' as const } : {};
  if (order.unique === true) {
    checkLevel(map, 'unique indexes', 'uniqueIndexes');
    const hasHadAll = removedBucketsOf(map).has(gatesBucketId) || map.buckets.some(({ id }) => id === gatesBucketId);
    if (hasHadAll)
      throw bad(
        `this cluster cannot have unique indexes: they require bucket id ${gatesBucketId}, which one of its buckets has used`,
      );
  }
  const known = indexes.find(({ name }) => name === order.index);
  if (known?.on === order.on) {
    if (order.unique !== true || known.unique !== undefined) return undefined;
    return changed(bucket, withIndex(indexes, { ...known, ...unique }), `index ${order.index} is being made unique`);
  }
  if (known !== undefined) {
    const message = `bucket ${bucket.name} already has an index ${known.name} on ${known.on}. Drop it first, or choose another name`;
    throw new RingraftError('CONFLICT', message);
  }
  checkLevel(map, 'indexes', 'indexes');
  if (indexes.length >= maxIndexes)
    throw bad(`bucket ${bucket.name} already has the maximum of ${maxIndexes} indexes. Drop one first`);
  const all = map.buckets.reduce((sum, each) => sum + (each.indexes?.length ?? 0), 0);
  if (all >= maxIndexesOfCluster)
    throw bad(`the cluster already has the maximum of ${maxIndexesOfCluster} indexes. Drop one first`);
  const added = withIndex(indexes, { name: order.index, on: order.on, id: map.epoch + 1, ...unique });
  return changed(bucket, added, `${order.unique === true ? 'unique ' : ''}index ${order.index} over ${order.on}`);
}

function checkLevel(map: ClusterMap, what: string, needed: Feature): void {
  if (supports(levelOf(map), needed)) return;
  throw levelTooLow(map, needed, `${what} require`);
}

/** Adds or replaces an index, keeping the list sorted by name. */
const withIndex = (indexes: readonly BucketIndex[], added: BucketIndex): readonly BucketIndex[] =>
  [...indexes.filter(({ name }) => name !== added.name), added].sort((one, other) => (one.name < other.name ? -1 : 1));

const summaries = { checking: 'now refuses duplicate values', kept: 'is unique', none: 'is not unique' } as const;

/** Returns undefined if the index is already in that state. */
export function setUnique(
  map: ClusterMap,
  { name, index: wanted, unique }: IndexCommand<'setUnique'>,
): ChangeDraft | undefined {
  const bucket = bucketOf(map, name);
  const { unique: before, ...index } = indexNamed(bucket, wanted);
  const known = before ?? 'none';
  // A mirror does not enforce uniqueness, so it may have received duplicates since the last check.
  const isStillKept = known === 'kept' && bucket.mirror === undefined;
  if (known === unique || (isStillKept && unique === 'checking')) return undefined;
  if (unique !== 'none' && before === undefined)
    throw bad(`index ${wanted} of bucket ${name} is not a unique index. Create it again as unique`);
  if (unique === 'kept' && before !== 'checking')
    throw bad(`index ${wanted} has not been checked for duplicate values yet. Create it again as unique`);
  const next = unique === 'none' ? index : { ...index, unique };
  return changed(bucket, withIndex(bucket.indexes ?? [], next), `index ${wanted} ${summaries[unique]}`);
}

function indexNamed(bucket: MapBucket, wanted: string): BucketIndex {
  const { indexes = [] } = bucket;
  const index = indexes.find(({ name }) => name === wanted);
  if (index !== undefined) return index;
  const names = indexes.map(({ name }) => name).join(', ');
  const there = names === '' ? 'it has none' : `its indexes are: ${names}`;
  throw new RingraftError('NOT_FOUND', `bucket ${bucket.name} has no index ${JSON.stringify(wanted)}; ${there}`);
}

export function dropIndex(map: ClusterMap, order: IndexCommand<'dropIndex'>): ChangeDraft {
  const bucket = bucketOf(map, order.name);
  const { id } = indexNamed(bucket, order.index);
  const left = (bucket.indexes ?? []).filter((index) => index.id !== id);
  return changed(bucket, left, `index ${order.index} was dropped`);
}
