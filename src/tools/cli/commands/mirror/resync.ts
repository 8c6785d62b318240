/** kvctl mirror resync: makes a mirror copy its source again, even if the source's history has diverged. */
import { checkResync, resyncMirror } from '../../../../client/mirror/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Command, flag, text } from '../../frame/command.js';
import { confirmed } from '../../frame/confirm.js';
import { nameArgument } from '../../parts/bucket-settings.js';
import { askMirror, orderPartsOf } from '../../parts/mirrors.js';

export const resync: Command = {
  command: 'resync <name>',
  describe: 'Copy the source of a mirror again; replaces the data of the mirror, even if the source has diverged',
  builder: (parser) =>
    nameArgument(parser)
      .option('yes', { alias: 'y', type: 'boolean', describe: 'Do not ask for confirmation' })
      .example('$0 mirror resync orders --yes', 'keys that exist only in the mirror are deleted'),
  async run(context, args) {
    const name = text(args, 'name');
    const { io } = context;
    const bucket = await askMirror(context, name);
    checkResync(bucket);
    const { from, bucket: source } = bucket.mirror;
    const emptied = bucket.ordered === true ? ' The bucket is ordered, so it is emptied first.' : '';
    const question = `Replace the data of ${name} with the current data of bucket ${source} of ${from}? Keys that exist only in the mirror are permanently deleted.${emptied}`;
    if (!flag(args, 'yes') && !(await confirmed(io, question))) {
      io.err.write('nothing was changed\n');
      return io.signal.aborted ? exitCodes.interrupted : exitCodes.error;
    }
    await resyncMirror(await orderPartsOf(context), bucket);
    const line = `bucket ${name} is copying bucket ${source} of ${from} again; kvctl mirror status shows the progress\n`;
    const data = { cluster: context.cluster, bucket: name, from, source };
    await write(io.out, context.args.output === 'json' ? json(data) : line);
    return exitCodes.ok;
  },
};
