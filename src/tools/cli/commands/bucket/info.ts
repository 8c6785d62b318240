/** kvctl bucket info: shows a bucket's settings and size, the build progress of its indexes, and whether its replicas match. */
import { RingraftError } from '../../../../base/index.js';
import { measureBucket } from '../../../../client/admin/index.js';
import { type ClusterMap, liveBucket, type MapBucket } from '../../../../protocol/wire/index.js';
import { bucketUsageOf, fetchComparisons, indexProgress, replicasOfBucket, survey } from '../../../health/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Command, text } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { nameArgument } from '../../parts/bucket-settings.js';
import { type BucketDetails, show } from '../../parts/buckets.js';
import { readableMap } from '../../parts/without-majority.js';

async function lookAt(context: Context, map: ClusterMap, bucket: MapBucket): Promise<BucketDetails> {
  const { timeoutMs, clock } = context;
  const client = await context.connect();
  const isBounded = bucket.maxBytes !== undefined;
  const [size, { led, leaderless }, nodes] = await Promise.all([
    measureBucket(client, bucket.name, { clock, timeoutMs }),
    fetchComparisons(client, map, timeoutMs),
    isBounded || bucket.indexes !== undefined
      ? survey(
          client,
          map.nodes.map(({ id }) => id),
          timeoutMs,
        )
      : [],
  ]);
  return {
    size,
    replicas: replicasOfBucket(bucket, map, bucket.merging === undefined ? led : leaderless),
    indexes: indexProgress(bucket, map, nodes),
    used: isBounded ? bucketUsageOf(bucket.id, nodes) : undefined,
  };
}

export const info: Command = {
  command: 'info <name>',
  describe: 'Show the details of a bucket: settings, number of keys, size, indexes, and whether its replicas match',
  builder: (parser) =>
    nameArgument(parser).example('$0 bucket info sessions', 'show its settings, number of keys and size'),
  async run(context, args) {
    const client = await context.connect();
    const name = text(args, 'name');
    const map = await readableMap(context, client);
    const bucket = liveBucket(map.buckets, name);
    if (bucket === undefined) {
      throw new RingraftError('NOT_FOUND', `cluster ${context.cluster} has no bucket ${JSON.stringify(name)}`);
    }
    await show(context, bucket, map.epoch, await lookAt(context, map, bucket));
    return exitCodes.ok;
  },
};
