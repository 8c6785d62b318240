/** kvctl bucket info: shows a bucket's settings, the build progress of its indexes, and whether its replicas match. */
import { RingraftError } from '../../../../base/index.js';
import { type ClusterMap, liveBucket, type MapBucket } from '../../../../protocol/wire/index.js';
import {
  type BucketReplicas,
  bucketUsageOf,
  fetchComparisons,
  type IndexProgress,
  indexProgress,
  replicasOfBucket,
  survey,
  type UsedOfBucket,
} from '../../../health/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Command, text } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { nameArgument } from '../../parts/bucket-settings.js';
import { show } from '../../parts/buckets.js';
import { readableMap } from '../../parts/without-majority.js';

type Found = {
  readonly replicas: BucketReplicas;
  readonly indexes: readonly IndexProgress[];
  readonly used: UsedOfBucket | undefined;
};

async function lookAt(context: Context, map: ClusterMap, bucket: MapBucket): Promise<Found> {
  const { timeoutMs } = context;
  const client = await context.connect();
  const isBounded = bucket.maxBytes !== undefined;
  const [{ led, leaderless }, nodes] = await Promise.all([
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
    replicas: replicasOfBucket(bucket, map, bucket.merging === undefined ? led : leaderless),
    indexes: indexProgress(bucket, map, nodes),
    used: isBounded ? bucketUsageOf(bucket.id, nodes) : undefined,
  };
}

export const info: Command = {
  command: 'info <name>',
  describe: 'Show the details of a bucket: settings, indexes, and whether its replicas match',
  builder: (parser) => nameArgument(parser).example('$0 bucket info sessions', 'show its id, TTL and limits'),
  async run(context, args) {
    const client = await context.connect();
    const name = text(args, 'name');
    const map = await readableMap(context, client);
    const bucket = liveBucket(map.buckets, name);
    if (bucket === undefined) {
      throw new RingraftError('NOT_FOUND', `cluster ${context.cluster} has no bucket ${JSON.stringify(name)}`);
    }
    const { replicas, indexes, used } = await lookAt(context, map, bucket);
    await show(context, bucket, map.epoch, replicas, indexes, used);
    return exitCodes.ok;
  },
};
