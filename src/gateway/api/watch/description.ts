/**
 * The `describe` option of a watch: returns the settings of a bucket and the source that it mirrors, if any. Mirrors
 * and `store.ensureBucket` need these, and have only the permissions of a watcher.
 */
import type { Clock } from '../../../base/index.js';
import {
  areLocksSuspended,
  type BucketRules,
  type ClusterMap,
  decodeSourceLink,
  decodeStoredRules,
  encodePublicResponse,
  findLiveBucket,
  linkKeyOf,
  type MapBucket,
  mirrorsBucket,
  normalizeBucket,
  parseJsonRecord,
  rulesKeyOf,
  rulesOfBucket,
  type SourceDescription,
} from '../../../protocol/wire/index.js';
import type { RouterParts } from '../../../router/index.js';
import type { PreparedRequest } from '../endpoint.js';
import { headersOf, type WireForm } from '../responses/response.js';

/** The TypeScript client waits 4 s for a description. It must get the node's error, which says more than its own TIMEOUT. */
const defaultTimeoutMs = 3000;

type DescribingRouter = Pick<RouterParts, 'latestMap' | 'get'>;

/**
 * A mirror is described as it would be after its promotion, so that the source's settings and indexes pass down a chain
 * of mirrors.
 */
function rulesOf(bucket: MapBucket, source: BucketRules | undefined): BucketRules {
  const localRules = rulesOfBucket(bucket);
  if (source === undefined) return localRules;
  const localOnlyIndexes = localRules.indexes.filter(
    ({ name }) => !source.indexes.some((index) => index.name === name),
  );
  return { ...localRules, ...source, indexes: [...source.indexes, ...localOnlyIndexes] };
}

/** A missing bucket is not an error, because a mirror must still learn which cluster it has reached. */
async function describeBucket(
  router: DescribingRouter,
  clock: Clock,
  name: string,
  timeoutMs: number,
): Promise<SourceDescription> {
  const nowMs = clock.wallMs();
  const deadlineMs = clock.nowMs() + timeoutMs;
  const hasBucket = ({ buckets }: ClusterMap): boolean => findLiveBucket(buckets, name) !== undefined;
  const map = await router.latestMap(hasBucket, timeoutMs);
  const baseDescription = {
    ...(map.lineage && { cluster: map.lineage.cluster }),
    nowMs,
    replication: map.replication,
    ...(areLocksSuspended(map, nowMs) && { areLocksHeld: true as const }),
  };
  const mapBucket = findLiveBucket(map.buckets, name);
  if (mapBucket === undefined) return { ...baseDescription, isMissing: true };
  const bucket = normalizeBucket(mapBucket);
  const { mirror: _, ...bucketWithoutMirror } = bucket;
  if (bucket.mirror === undefined)
    return { ...baseDescription, bucket: bucketWithoutMirror, rules: rulesOfBucket(bucket) };
  const hasMirrorsBucket = findLiveBucket(map.buckets, mirrorsBucket) !== undefined;
  const readOptions = { timeoutMs: Math.max(1, Math.ceil(deadlineMs - clock.nowMs())) };
  const readRecord = async (key: string) =>
    parseJsonRecord(hasMirrorsBucket ? await router.get(mirrorsBucket, key, readOptions) : undefined);
  const [linkRecord, rulesRecord] = await Promise.all([readRecord(linkKeyOf(bucket)), readRecord(rulesKeyOf(bucket))]);
  const link = decodeSourceLink(linkRecord);
  const follows = { from: bucket.mirror.from, ...(link && { link }) };
  return {
    ...baseDescription,
    bucket: bucketWithoutMirror,
    rules: rulesOf(bucket, decodeStoredRules(rulesRecord).source),
    follows,
  };
}

export const prepareDescribe = (bucket: string, form: WireForm, timeoutMs = defaultTimeoutMs): PreparedRequest => ({
  weight: 1,
  async run({ router, clock }) {
    const description = await describeBucket(router, clock, bucket, timeoutMs);
    const payload =
      form === 'protobuf'
        ? encodePublicResponse('KvWatchAnswer', { description: JSON.stringify(description) })
        : Buffer.from(JSON.stringify({ description }));
    return { payload, headers: headersOf(form) };
  },
});
