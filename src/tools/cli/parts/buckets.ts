/** Prints the details of one bucket. */

import { formatBytes, formatCount } from '../../../base/text/index.js';
import { type BucketSize, fetchBucket, shownBucket } from '../../../client/admin/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { BucketReplicas, IndexProgress, UsedOfBucket } from '../../health/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { bucketLines } from './bucket-settings.js';
import { bucketReplicasLines } from './replica-differences.js';

/** What is known of a bucket besides its settings. Each part is shown only if the caller has fetched it. */
export type BucketDetails = {
  readonly size?: BucketSize;
  /** The result of the consistency check. */
  readonly replicas?: BucketReplicas;
  readonly indexes?: readonly IndexProgress[];
  /** The usage of the quota. */
  readonly used?: UsedOfBucket | undefined;
  /** The source of a mirror, for a `bucket` that lacks its mirror settings. */
  readonly mirrorOf?: string | undefined;
};

/** `epoch` is undefined for an application, which cannot read the cluster map. */
export async function show(
  context: Context,
  bucket: MapBucket,
  epoch: number | undefined,
  { size, replicas, indexes, used, mirrorOf }: BucketDetails = {},
): Promise<void> {
  const { io, args, cluster } = context;
  const kind = bucket.merging === undefined ? 'led' : 'leaderless';
  const more = replicas === undefined ? [] : bucketReplicasLines(replicas, kind);
  const shown = shownBucket(bucket);
  const indexLines =
    indexes?.map(indexLine) ??
    (shown.indexes ?? []).map(({ name, on, unique }) => `${name} over ${on}${uniqueness(unique)}`);
  const rows = [
    ...bucketLines(bucket),
    ...(mirrorOf === undefined ? [] : [['mirror of', mirrorOf] as const]),
    ...(size === undefined ? [] : sizeLines(size)),
    ...(used === undefined ? [] : [['used', usedLine(used)] as const]),
    ...indexLines.map((line, at) => [at === 0 ? 'indexes' : '', line] as const),
    ...more.map((line, at) => [at === 0 ? 'replicas' : '', line] as const),
  ];
  const lines = rows.map(([name, value]) => `${name.padEnd(13)}${value}\n`);
  const data = {
    cluster,
    epoch,
    bucket: indexes === undefined || indexes.length === 0 ? shown : { ...shown, indexes },
    ...(mirrorOf === undefined ? {} : { mirrorOf }),
    ...(size === undefined ? {} : { size }),
    ...(used === undefined ? {} : { used }),
    ...(replicas === undefined ? {} : { replicas }),
  };
  await write(io.out, args.output === 'json' ? json(data) : lines.join(''));
}

function sizeLines({
  keys,
  bytes,
  isComplete,
  problem,
  isCurrentOnly,
}: BucketSize): readonly (readonly [string, string])[] {
  if (problem !== undefined && keys === 0) return [['keys', `unknown: ${problem}`]];
  const bound = isComplete ? '' : 'at least ';
  const reason = isComplete ? '' : ` (${problem ?? 'use a longer --timeout to count all keys'})`;
  const scope = isCurrentOnly ? ' (keys and current values)' : '';
  return [
    ['keys', `${bound}${formatCount(keys)}${reason}`],
    ['size', bytes === null ? 'unknown until all nodes are upgraded' : `${bound}${formatBytes(bytes)}${scope}`],
  ];
}

function usedLine({ bytes, keys, part, fullest }: UsedOfBucket): string {
  const held = `${formatBytes(bytes)} in ${formatCount(keys)} ${keys === 1 ? 'key' : 'keys'}`;
  const whose = part === 1 ? '' : ` on the ${Math.floor(100 * part)} % of the ring whose leaders have reported`;
  return `${held}${whose}; the fullest shard uses ${Math.floor(100 * fullest)} % of its share`;
}

function uniqueness(unique: boolean | undefined): string {
  if (unique === undefined) return '';
  return unique ? ', unique' : ', not unique yet: repeat kvctl bucket index with --unique to finish';
}

function indexLine({ name, on, built, unique }: IndexProgress): string {
  const state = built === null ? 'progress unknown' : built === 1 ? 'built' : `${Math.floor(100 * built)} % built`;
  return `${name} over ${on}, ${state}${uniqueness(unique)}`;
}

export async function showBucket(context: Context, name: string): Promise<number> {
  const client = await context.connect();
  const { bucket, epoch } = await fetchBucket(client, context.cluster, name, context.timeoutMs);
  await show(context, bucket, epoch);
  return exitCodes.ok;
}
