/** kvctl bucket rm: deletes a bucket and all its data. */
import { fetchBucket, runBucketCommand } from '../../../../client/admin/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, flagArg, stringArg } from '../../frame/command.js';
import { askConfirmation } from '../../frame/confirm.js';
import { withBucketName } from '../../options/bucket-settings.js';

export const rm: CliCommand = {
  command: ['rm <name>', 'remove <name>'],
  describe: 'Permanently delete a bucket and its data',
  builder: (parser) =>
    withBucketName(parser)
      .option('yes', { alias: 'y', type: 'boolean', describe: 'Do not ask for confirmation' })
      .example('$0 bucket rm sessions --yes', 'the name can be reused, but the data is gone'),
  async run(context, args) {
    const name = stringArg(args, 'name');
    const { io, timeoutMs } = context;
    const client = await context.connect();
    if (!flagArg(args, 'yes')) {
      const { bucket } = await fetchBucket(client, context.cluster, name, timeoutMs);
      const question = `Permanently delete bucket ${name} (id ${bucket.id}) and all its data?`;
      if (!(await askConfirmation(io, question))) {
        io.err.write('nothing was removed\n');
        return io.signal.aborted ? exitCodes.interrupted : exitCodes.error;
      }
    }
    const { bucket, epoch } = await runBucketCommand(client, { op: 'removeBucket', name }, timeoutMs);
    const data = { cluster: context.cluster, epoch, name, id: bucket.id, removed: true };
    const line = `bucket ${name} (id ${bucket.id}) is removed (epoch ${epoch})\n`;
    await write(io.out, context.args.output === 'json' ? json(data) : line);
    return exitCodes.ok;
  },
};
