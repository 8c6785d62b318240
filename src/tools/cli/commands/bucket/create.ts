/** kvctl bucket create: creates a bucket, which is a separate key space. */
import { createBucketIfMissing, runBucketCommand, toBucketDescription } from '../../../../client/admin/index.js';
import { CallDeadline } from '../../../../client/core/index.js';
import { flag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { bucketOperand, parseBucketSettings, settingOptions } from '../../options/bucket-settings.js';

const singleServerWarning =
  'kvctl: this cluster has only one nats-server, so a client that cannot reach it can neither read nor write. ' +
  'To keep leaderless buckets available during a partition, run a nats-server beside each node\n';

export const create = defineCommand({
  name: 'create',
  describe: 'Create a bucket; it is usable immediately',
  args: {
    name: bucketOperand,
    ...settingOptions,
    ifMissing: flag('Succeed if the bucket exists and has the given settings; other settings are not compared'),
  },
  examples: [
    ['kvctl bucket create sessions --ttl 1h', 'keys expire after an hour by default'],
    [
      'kvctl bucket create users --max-value 64KiB --cache-share 0.2',
      "limit the value size, and reserve a fifth of each node's cache",
    ],
    ['kvctl bucket create pages --max-bytes 1GiB --evict', 'a cache that evicts keys when it is full'],
    ['kvctl bucket create likes --mode leaderless --merge counter', 'counters that stay writable during a partition'],
  ],
  async run(context, args) {
    const { name } = args;
    const settings = parseBucketSettings(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const ensureResult = args.ifMissing
      ? await createBucketIfMissing(client, name, settings, new CallDeadline(context.clock, timeoutMs))
      : undefined;
    const { bucket, epoch } =
      ensureResult ?? (await runBucketCommand(client, { op: 'createBucket', name, ...settings }, timeoutMs));
    const created = ensureResult && { created: ensureResult.isCreated };
    const data = { cluster: context.cluster, epoch, bucket: toBucketDescription(bucket), ...created };
    const didExist = ensureResult?.isCreated === false;
    const terminalLine = didExist ? `bucket ${name} already exists\n` : `created bucket ${name}\n`;
    // Scripts may read the id and the epoch from this line, so its form is fixed.
    const scriptLine = `bucket ${name} ${didExist ? 'exists already and ' : ''}has id ${bucket.id} (epoch ${epoch})\n`;
    const line = io.out.isTTY === true ? terminalLine : scriptLine;
    await context.print(data, line);
    if (bucket.mode === 'leaderless' && client.hasSingleServer) context.remark(singleServerWarning);
  },
});
