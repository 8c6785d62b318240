/** Creates a bucket unless it exists, for programs of which many instances start at once. */
import { isDeepStrictEqual } from 'node:util';
import { isRingraftError, RingraftError } from '../../base/index.js';
import {
  type BucketSetting,
  bucketSettingList,
  kindAdvice,
  liveBucket,
  type MapBucket,
  type PolicyName,
  policyOf,
  type RequestedBucketSettings,
  usesSetting,
  withoutEcho,
} from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';
import { fetchBuckets, runBucketCommand, shownBucket } from './buckets.js';

/** Each further attempt needs another client to create the bucket and remove it again in between. */
const maxAttempts = 3;

/** Gives one form to the values that mean the same, such as 0, `none` and an absent setting. */
function normalized(settings: RequestedBucketSettings, setting: BucketSetting): unknown {
  const value = settings[setting.name];
  if (setting.kind === 'labels') return { ...withoutEcho(settings.metadata) };
  if (!usesSetting(settings, setting)) return undefined;
  return setting.kind === 'policy' ? policyOf(value as PolicyName) : value;
}

/** Throws CONFLICT unless the bucket has every setting in `wanted`. Settings that are left out are not compared. */
export function checkSameSettings(bucket: MapBucket, wanted: RequestedBucketSettings): void {
  const actual = shownBucket(bucket);
  const different = bucketSettingList.filter(
    (setting) =>
      wanted[setting.name] !== undefined &&
      !isDeepStrictEqual(normalized(wanted, setting), normalized(actual, setting)),
  );
  if (different.length === 0) return;
  const shown = (value: unknown): string => (value === undefined ? 'not set' : JSON.stringify(value));
  const words = different.map(({ name }) => `${name} is ${shown(actual[name])} instead of ${shown(wanted[name])}`);
  const isOfKind = different.some(({ name }) => name === 'ordered' || name === 'merge');
  const isPlain = bucket.ordered !== true && bucket.merging === undefined;
  const advice = isPlain && (isOfKind || wanted.mode === 'leaderless') ? `. ${kindAdvice}` : '';
  throw new RingraftError(
    'CONFLICT',
    `bucket ${bucket.name} already exists with different settings: ${words.join(', ')}; nothing was changed${advice}`,
    { fields: { bucket: bucket.name, settings: different.map(({ name }) => name) } },
  );
}

/** The manager creates a name once, so of concurrent callers one creates the bucket and the others find it. */
export async function createBucketIfMissing(
  client: RingraftClient,
  name: string,
  settings: RequestedBucketSettings,
  timeoutMs: number,
): Promise<{ readonly bucket: MapBucket; readonly epoch: number; readonly isCreated: boolean }> {
  for (let attempt = 1; ; attempt++) {
    try {
      const created = await runBucketCommand(client, { op: 'createBucket', name, ...settings }, timeoutMs);
      return { ...created, isCreated: true };
    } catch (error) {
      if (!isRingraftError(error, 'CONFLICT') || attempt === maxAttempts) throw error;
    }
    const { buckets, epoch } = await fetchBuckets(client, timeoutMs);
    const bucket = liveBucket(buckets, name);
    if (bucket === undefined) continue;
    checkSameSettings(bucket, settings);
    return { bucket, epoch, isCreated: false };
  }
}
