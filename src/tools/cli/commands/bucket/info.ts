/** kvctl bucket info: shows a bucket's settings and size, the build progress of its indexes, and whether its replicas match. */
import { isRingraftError, notInClusterError, RingraftError } from '../../../../base/index.js';
import { type ClusterMap, findLiveBucket, type MapBucket } from '../../../../protocol/wire/index.js';
import { hasBucket, measureBucket, measureCurrentValues } from '../../../../router/admin-tasks/index.js';
import {
  bucketComparisonSummary,
  bucketUsageOf,
  fetchComparisons,
  indexProgress,
  surveyNodes,
} from '../../../health/index.js';
import { fetchMapWithFallback } from '../../connection/without-majority.js';
import { defineCommand } from '../../frame/command.js';
import type { ApplicationConnection, Context } from '../../frame/context.js';
import { bucketOperand } from '../../options/bucket-settings.js';
import { type BucketDetails, printBucket } from './bucket-details.js';

async function fetchBucketDetails(context: Context, map: ClusterMap, bucket: MapBucket): Promise<BucketDetails> {
  const { timeoutMs, clock } = context;
  const client = await context.connect();
  const hasQuota = bucket.maxBytes !== undefined;
  const [size, { led, leaderless }, nodes] = await Promise.all([
    measureBucket(client, bucket.name, { clock, timeoutMs }),
    fetchComparisons(client, map, timeoutMs),
    hasQuota || bucket.indexes !== undefined
      ? surveyNodes(
          client,
          map.nodes.map(({ id }) => id),
          timeoutMs,
        )
      : [],
  ]);
  return {
    size,
    replicas: bucketComparisonSummary(bucket, map, bucket.merging === undefined ? led : leaderless),
    indexes: indexProgress(bucket, map, nodes),
    used: hasQuota ? bucketUsageOf(bucket.id, nodes) : undefined,
  };
}

const bucketNotFound = ({ cluster }: Context, name: string): RingraftError =>
  notInClusterError(cluster, 'bucket', name);

/** An application learns the settings and the size. Quota usage, index progress and replicas are in the nodes' statuses. */
async function printBucketForAppLogin(
  context: Context,
  application: ApplicationConnection,
  name: string,
): Promise<void> {
  const { bucket, follows } = await application.describe(name, context.signal).catch((cause: unknown) => {
    if (!isRingraftError(cause, 'DENIED')) throw cause;
    const advice = `a login that is limited to a key prefix can count its keys with \`kvctl count -b ${name} PREFIX\``;
    throw new RingraftError('DENIED', `${cause.message}; ${advice}`, { fields: cause.fields, cause });
  });
  if (bucket === undefined) throw bucketNotFound(context, name);
  const size = await measureCurrentValues(application.keyClient, name, {
    clock: context.clock,
    timeoutMs: context.timeoutMs,
  });
  await printBucket(context, bucket, undefined, { size, mirrorOf: follows?.from });
}

export const info = defineCommand({
  name: 'info',
  describe: 'Show the details of a bucket: settings, number of keys, size, indexes, and whether its replicas match',
  args: { name: bucketOperand },
  examples: [['kvctl bucket info sessions', 'show its settings, number of keys and size']],
  async run(context, args) {
    const { name } = args;
    const application = await context.connectApplication();
    if (application !== undefined) {
      await printBucketForAppLogin(context, application, name);
      return;
    }
    const client = await context.connect();
    const map = await fetchMapWithFallback(context, client, hasBucket(name));
    const bucket = findLiveBucket(map.buckets, name);
    if (bucket === undefined) throw bucketNotFound(context, name);
    await printBucket(context, bucket, map.epoch, await fetchBucketDetails(context, map, bucket));
  },
});
