/** kvctl bucket create: creates a bucket, which is a separate key space. */
import { createBucketIfMissing, runBucketCommand, toBucketDescription } from '../../../../client/admin/index.js';
import { CallDeadline } from '../../../../client/core/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, flagArg, stringArg } from '../../frame/command.js';
import {
  commandLineOnlySettings,
  parseBucketSettings,
  withBucketName,
  withSettingOptions,
} from '../../options/bucket-settings.js';

const singleServerWarning =
  'kvctl: this cluster has only one nats-server, so a client that cannot reach it can neither read nor write. ' +
  'To keep leaderless buckets available during a partition, run a nats-server beside each node\n';

export const create: CliCommand = {
  command: 'create <name>',
  describe: 'Create a bucket; it is usable immediately',
  builder: (parser) =>
    withSettingOptions(withBucketName(parser))
      .option('if-missing', {
        type: 'boolean',
        describe: 'Succeed if the bucket exists and has the given settings; other settings are not compared',
      })
      .example('$0 bucket create sessions --ttl 1h', 'keys expire after an hour by default')
      .example(
        '$0 bucket create users --max-value 64KiB --cache-share 0.2',
        "limit the value size, and reserve a fifth of each node's cache",
      )
      .example('$0 bucket create pages --max-bytes 1GiB --evict', 'a cache that evicts keys when it is full')
      .example(
        '$0 bucket create likes --mode leaderless --merge counter',
        'counters that stay writable during a partition',
      ),
  commandLineOnly: commandLineOnlySettings,
  async run(context, args) {
    const name = stringArg(args, 'name');
    const settings = parseBucketSettings(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const ensureResult = flagArg(args, 'ifMissing')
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
    const isText = context.args.output !== 'json';
    await write(io.out, isText ? line : json(data));
    if (bucket.mode === 'leaderless' && client.hasSingleServer && isText) io.err.write(singleServerWarning);
    return exitCodes.ok;
  },
};
