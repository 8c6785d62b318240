/** Creates a bucket unless it exists, for programs of which many instances start at once. */
import { isDeepStrictEqual } from 'node:util';
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { CallDeadline, ClusterClient } from '../../protocol/calls/index.js';
import {
  allowsSetting,
  type BucketKind,
  type BucketSetting,
  bucketKindAdvice,
  bucketKindOf,
  bucketSettingList,
  findLiveBucket,
  type MapBucket,
  type PolicyName,
  policyOf,
  type RequestedBucketSettings,
  usesSetting,
  visibleMetadata,
} from '../../protocol/wire/index.js';
import { fetchBuckets, runBucketCommand, type ShownBucket, toBucketDescription } from './buckets.js';

/** Each further attempt needs another client to create the bucket and remove it again in between. */
const maxAttempts = 3;

/** Gives one form to the values that mean the same, such as 0, `none` and an absent setting. */
function normalizeSetting(settings: RequestedBucketSettings, setting: BucketSetting): unknown {
  const value = settings[setting.name];
  if (setting.kind === 'labels') return { ...visibleMetadata(settings.metadata) };
  if (!usesSetting(settings, setting)) return undefined;
  return setting.kind === 'policy' ? policyOf(value as PolicyName) : value;
}

/** Says how the bucket can get the requested settings, if a command can achieve that. */
function adviceFor(
  bucket: ShownBucket,
  { mode }: RequestedBucketSettings,
  differing: readonly BucketSetting[],
): string {
  const isLeaderless = bucket.mode === 'leaderless';
  const isOtherKind =
    differing.some(({ name }) => name === 'ordered' || name === 'merge') ||
    (mode !== undefined && (mode === 'leaderless') !== isLeaderless);
  if (isOtherKind) return isLeaderless || bucket.ordered === true ? '' : `. ${bucketKindAdvice}`;
  if (!differing.every((setting) => allowsSetting(bucket, setting))) return '';
  return `. An administrator can change settings with \`kvctl bucket config ${bucket.name}\``;
}

function checkSameKind(bucket: MapBucket, kind: BucketKind): void {
  const actualKind = bucketKindOf(bucket);
  if (actualKind === kind) return;
  const advice = actualKind === 'sharded' ? `. ${bucketKindAdvice}` : '';
  throw new RingraftError(
    'CONFLICT',
    `bucket ${bucket.name} already exists, and its kind is ${actualKind} instead of ${kind}; nothing was changed${advice}`,
    { fields: { bucket: bucket.name, settings: ['kind'] } },
  );
}

/** Throws CONFLICT unless the bucket has the kind and every setting in `requested`. What is left out is not compared. */
export function checkSameSettings(bucket: MapBucket, requested: RequestedBucketSettings, kind?: BucketKind): void {
  if (kind !== undefined) checkSameKind(bucket, kind);
  const actual = toBucketDescription(bucket);
  const differingSettings = bucketSettingList.filter(
    (setting) =>
      requested[setting.name] !== undefined &&
      !isDeepStrictEqual(normalizeSetting(requested, setting), normalizeSetting(actual, setting)),
  );
  if (differingSettings.length === 0) return;
  const formatValue = (value: unknown): string => (value === undefined ? 'not set' : JSON.stringify(value));
  const differences = differingSettings.map(
    ({ name }) => `${name} is ${formatValue(actual[name])} instead of ${formatValue(requested[name])}`,
  );
  const advice = adviceFor(actual, requested, differingSettings);
  throw new RingraftError(
    'CONFLICT',
    `bucket ${bucket.name} already exists with different settings: ${differences.join(', ')}; nothing was changed${advice}`,
    { fields: { bucket: bucket.name, settings: differingSettings.map(({ name }) => name) } },
  );
}

/** The manager creates a name once, so of concurrent callers one creates the bucket and the others find it. */
export async function createBucketIfMissing(
  client: ClusterClient,
  name: string,
  settings: RequestedBucketSettings,
  deadline: CallDeadline,
  kind?: BucketKind,
): Promise<{ readonly bucket: MapBucket; readonly epoch: number; readonly isCreated: boolean }> {
  for (let attempt = 1; ; attempt++) {
    try {
      const created = await runBucketCommand(client, { op: 'createBucket', name, ...settings }, deadline.nextStepMs());
      return { ...created, isCreated: true };
    } catch (error) {
      if (!isRingraftError(error, 'CONFLICT') || attempt === maxAttempts) deadline.rethrowWithCallTimeout(error);
    }
    const { buckets, epoch } = await fetchBuckets(client, deadline.nextStepMs());
    const bucket = findLiveBucket(buckets, name);
    if (bucket === undefined) continue;
    checkSameSettings(bucket, settings, kind);
    return { bucket, epoch, isCreated: false };
  }
}
