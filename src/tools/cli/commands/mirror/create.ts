/** kvctl mirror create: creates a mirror, a bucket that replicates a bucket of another cluster. */
import { shownBucket } from '../../../../client/admin/index.js';
import { createMirror } from '../../../../client/mirror/index.js';
import { type MergeKind, mergeKinds } from '../../../../protocol/wire/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Command, flag, optionalText, text } from '../../frame/command.js';
import { nameArgument } from '../../parts/bucket-settings.js';
import { orderPartsOf } from '../../parts/mirrors.js';

export const create: Command = {
  command: 'create <name>',
  describe: 'Mirror a bucket of another cluster; a leaderless bucket can be written on both sites',
  builder: (parser) =>
    nameArgument(parser)
      .option('from', {
        type: 'string',
        demandOption: true,
        describe: 'Source cluster: a name from "remotes" in the node configuration, or its NATS URLs',
      })
      .option('source', { type: 'string', describe: 'Name of the source bucket, if it differs' })
      .option('merge', {
        choices: mergeKinds,
        requiresArg: true,
        describe: 'To create a leaderless mirror: the merge type of the source bucket',
      })
      .option('ordered', {
        type: 'boolean',
        describe: 'The source bucket is ordered; needed only if it cannot be reached, or does not exist yet',
      })
      .example('$0 mirror create orders --from paris', 'replicate orders from the cluster paris asynchronously'),
  async run(context, args) {
    const name = text(args, 'name');
    const from = text(args, 'from');
    const bucket = optionalText(args, 'source') ?? name;
    const { io } = context;
    const merge = optionalText(args, 'merge') as MergeKind | undefined;
    const ordered = flag(args, 'ordered') || undefined;
    const made = await createMirror(await orderPartsOf(context), { name, mirror: { from, bucket }, merge, ordered });
    const isShared = made.bucket.merging !== undefined;
    const next = isShared
      ? `replication begins once each site mirrors the other. If you have not yet, run this at the other site:\n  kvctl mirror create ${bucket} --from <this cluster>${name === bucket ? '' : ` --source ${name}`}`
      : 'kvctl mirror status shows the progress';
    const line = `bucket ${name} follows bucket ${bucket} of ${from}; ${next}\n`;
    const data = { cluster: context.cluster, epoch: made.epoch, bucket: shownBucket(made.bucket) };
    await write(io.out, context.args.output === 'json' ? json(data) : line);
    return exitCodes.ok;
  },
};
