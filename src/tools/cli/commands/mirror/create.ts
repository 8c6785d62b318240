/** kvctl mirror create: creates a mirror, a bucket that replicates a bucket of another cluster. */
import { toBucketDescription } from '../../../../client/admin/index.js';
import { createMirror } from '../../../../client/mirror/index.js';
import { type MergeKind, mergeKinds } from '../../../../protocol/wire/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, flagArg, optionalStringArg, stringArg } from '../../frame/command.js';
import { withBucketName } from '../../options/bucket-settings.js';
import { mirrorCommandDeps } from './mirror-access.js';

export const create: CliCommand = {
  command: 'create <name>',
  describe: 'Mirror a bucket of another cluster; a leaderless bucket can be written on both sites',
  builder: (parser) =>
    withBucketName(parser)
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
    const name = stringArg(args, 'name');
    const from = stringArg(args, 'from');
    const bucket = optionalStringArg(args, 'source') ?? name;
    const { io } = context;
    const merge = optionalStringArg(args, 'merge') as MergeKind | undefined;
    const ordered = flagArg(args, 'ordered') || undefined;
    const created = await createMirror(await mirrorCommandDeps(context), {
      name,
      mirror: { from, bucket },
      merge,
      ordered,
    });
    const isBidirectional = created.bucket.merging !== undefined;
    const nextStepText = isBidirectional
      ? `replication begins once each site mirrors the other. If you have not yet, run this at the other site:\n  kvctl mirror create ${bucket} --from <this cluster>${name === bucket ? '' : ` --source ${name}`}`
      : 'kvctl mirror status shows the progress';
    const line = `bucket ${name} follows bucket ${bucket} of ${from}; ${nextStepText}\n`;
    const data = { cluster: context.cluster, epoch: created.epoch, bucket: toBucketDescription(created.bucket) };
    await write(io.out, context.args.output === 'json' ? json(data) : line);
    return exitCodes.ok;
  },
};
