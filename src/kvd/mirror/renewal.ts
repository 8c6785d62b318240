/**
 * Replaces an ordered mirror with an empty bucket, when an operator has asked for a resync. A sequence of revisions cannot
 * go back, so the mirror cannot copy in place. Watchers and backups see a bucket that was replaced.
 *
 * The manager gives the new bucket the settings of the old one. What it cannot carry over goes through a record in
 * `mirrorsBucket`.
 */
import { isRingraftError } from '../../base/index.js';
import type { Keys, WithAdmin } from '../../protocol/calls/index.js';
import {
  type BucketRules,
  decodeRules,
  type MapBucket,
  mirrorKeyPrefixOf,
  mirrorsBucket,
  parseJsonRecord,
  rulesKeyOf,
} from '../../protocol/wire/index.js';
import { fetchBuckets, runBucketCommand } from '../../router/admin-tasks/index.js';
import { commandTimeoutMs, fetchStoredMirrorRules } from '../../router/mirror/index.js';

/** The record has the settings that came from the former source, and the indexes that did not. */
const handoverKeyOf = (bucket: Pick<MapBucket, 'id' | 'name'>): string => `${mirrorKeyPrefixOf(bucket)}/handover`;

/** Requires that the progress has `isRenewing`. Safe to repeat. */
export async function replaceWithEmptyMirror(
  client: Pick<Keys, 'get' | 'put'> & WithAdmin<'manage'>,
  { id }: MapBucket,
): Promise<void> {
  const bucket = (await fetchBuckets(client, commandTimeoutMs)).buckets.find((candidate) => candidate.id === id);
  if (bucket === undefined) return;
  const { source, adopted } = await fetchStoredMirrorRules(client, bucket);
  const sourceRules = source ?? adopted;
  const indexes = (bucket.indexes ?? [])
    .filter(({ name }) => sourceRules?.indexes.some((rule) => rule.name === name) !== true)
    .map(({ name, on, unique }) => ({ name, on, isUnique: unique !== undefined }));
  const handoverRules: BucketRules = { ...sourceRules, indexes };
  await client.put(mirrorsBucket, handoverKeyOf(bucket), JSON.stringify(handoverRules));
  await runBucketCommand(client, { op: 'renewMirror', name: bucket.name, id }, commandTimeoutMs);
}

/** Gives a renewed mirror what its predecessor has left. Requires that it has no progress yet. Safe to repeat. */
export async function inheritRules(
  client: Pick<Keys, 'get' | 'put'> & WithAdmin<'manage'>,
  bucket: MapBucket,
): Promise<void> {
  const { name, replaces: [id] = [] } = bucket;
  const handoverRules =
    id === undefined
      ? undefined
      : decodeRules(parseJsonRecord(await client.get(mirrorsBucket, handoverKeyOf({ name, id }))));
  if (handoverRules === undefined) return;
  await client.put(mirrorsBucket, rulesKeyOf(bucket), JSON.stringify({ adopted: { ...handoverRules, indexes: [] } }));
  for (const { name: index, on, isUnique } of handoverRules.indexes) {
    const command = { op: 'createIndex', name, index, on, ...(isUnique && { unique: true }) } as const;
    await runBucketCommand(client, command, commandTimeoutMs).catch((error: unknown) => {
      // An operator has created another index of that name meanwhile.
      if (!isRingraftError(error, 'CONFLICT')) throw error;
    });
  }
}
