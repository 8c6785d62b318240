/** Prints the details of one bucket. */

import { formatBytes, formatCount } from '../../../../base/text/index.js';
import type { MapBucket } from '../../../../protocol/wire/index.js';
import { type BucketSize, fetchBucket } from '../../../../router/admin-tasks/index.js';
import type { BucketQuotaUsage, BucketReplicas, IndexProgress } from '../../../health/index.js';
import { bucketReplicasLines } from '../../diagnostics/replica-differences.js';
import type { Context } from '../../frame/context.js';
import { bucketFields, bucketSettingRows } from '../../options/bucket-settings.js';

/** What is known of a bucket besides its settings. Each part is shown only if the caller has fetched it. */
export type BucketDetails = {
  readonly size?: BucketSize;
  /** The result of the consistency check. */
  readonly replicas?: BucketReplicas;
  readonly indexes?: readonly IndexProgress[];
  /** The usage of the quota. */
  readonly used?: BucketQuotaUsage | undefined;
  /** The source of a mirror, for a `bucket` that lacks its mirror settings. */
  readonly mirrorOf?: string | undefined;
};

/** `epoch` is undefined for an application, which cannot read the cluster map. */
export async function printBucket(
  context: Context,
  bucket: MapBucket,
  epoch: number | undefined,
  { size, replicas, indexes, used, mirrorOf }: BucketDetails = {},
): Promise<void> {
  const { cluster } = context;
  const kind = bucket.merging === undefined ? 'led' : 'leaderless';
  const replicaLines = replicas === undefined ? [] : bucketReplicasLines(replicas, kind);
  const bucketView = bucketFields(bucket);
  const indexLines =
    indexes?.map(indexLine) ??
    (bucketView.indexes ?? []).map(({ name, on, unique }) => `${name} over ${on}${uniquenessText(unique)}`);
  const rows = [
    ...bucketSettingRows(bucket),
    ...(mirrorOf === undefined ? [] : [['mirror of', mirrorOf] as const]),
    ...(size === undefined ? [] : sizeLines(size)),
    ...(used === undefined ? [] : [['used', quotaUsageLine(used)] as const]),
    ...indexLines.map((line, index) => [index === 0 ? 'indexes' : '', line] as const),
    ...replicaLines.map((line, index) => [index === 0 ? 'replicas' : '', line] as const),
  ];
  const lines = rows.map(([name, value]) => `${name.padEnd(13)}${value}\n`);
  const data = {
    cluster,
    epoch,
    bucket: indexes === undefined || indexes.length === 0 ? bucketView : { ...bucketView, indexes },
    ...(mirrorOf === undefined ? {} : { mirrorOf }),
    ...(size === undefined ? {} : { size }),
    ...(used === undefined ? {} : { used }),
    ...(replicas === undefined ? {} : { replicas }),
  };
  await context.print(data, lines.join(''));
}

function sizeLines({
  keys,
  bytes,
  isComplete,
  problem,
  isCurrentOnly,
}: BucketSize): readonly (readonly [string, string])[] {
  if (problem !== undefined && keys === 0) return [['keys', `unknown: ${problem}`]];
  const lowerBoundText = isComplete ? '' : 'at least ';
  const reason = isComplete ? '' : ` (${problem ?? 'use a longer --timeout to count all keys'})`;
  const scope = isCurrentOnly ? ' (keys and current values)' : '';
  return [
    ['keys', `${lowerBoundText}${formatCount(keys)}${reason}`],
    ['size', `${lowerBoundText}${formatBytes(bytes)}${scope}`],
  ];
}

function quotaUsageLine({ bytes, keys, part, fullest }: BucketQuotaUsage): string {
  const usageText = `${formatBytes(bytes)} in ${formatCount(keys)} ${keys === 1 ? 'key' : 'keys'}`;
  const coverageText = part === 1 ? '' : ` on the ${Math.floor(100 * part)} % of the ring whose leaders have reported`;
  return `${usageText}${coverageText}; the fullest shard uses ${Math.floor(100 * fullest)} % of its share`;
}

function uniquenessText(unique: boolean | undefined): string {
  if (unique === undefined) return '';
  return unique ? ', unique' : ', not unique yet: repeat kvctl bucket index with --unique to finish';
}

function indexLine({ name, on, built, unique }: IndexProgress): string {
  const buildState = built === null ? 'progress unknown' : built === 1 ? 'built' : `${Math.floor(100 * built)} % built`;
  return `${name} over ${on}, ${buildState}${uniquenessText(unique)}`;
}

export async function showBucket(context: Context, name: string): Promise<void> {
  const client = await context.connect();
  const { bucket, epoch } = await fetchBucket(client, context.cluster, name, context.timeoutMs);
  await printBucket(context, bucket, epoch);
}
