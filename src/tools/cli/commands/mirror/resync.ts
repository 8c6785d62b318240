/** kvctl mirror resync: makes a mirror copy its source again, even if the source's history has diverged. */
import { refuseLeaderlessResync, resyncMirror } from '../../../../client/mirror/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, flagArg, stringArg } from '../../frame/command.js';
import { askConfirmation } from '../../frame/confirm.js';
import { withBucketName } from '../../options/bucket-settings.js';
import { fetchMirror, mirrorCommandDeps } from './mirror-access.js';

export const resync: CliCommand = {
  command: 'resync <name>',
  describe: 'Copy the source of a mirror again; replaces the data of the mirror, even if the source has diverged',
  builder: (parser) =>
    withBucketName(parser)
      .option('yes', { alias: 'y', type: 'boolean', describe: 'Do not ask for confirmation' })
      .example('$0 mirror resync orders --yes', 'keys that exist only in the mirror are deleted'),
  async run(context, args) {
    const name = stringArg(args, 'name');
    const { io } = context;
    const bucket = await fetchMirror(context, name);
    refuseLeaderlessResync(bucket);
    const { from, bucket: source } = bucket.mirror;
    const orderedNote = bucket.ordered === true ? ' The bucket is ordered, so it is emptied first.' : '';
    const question = `Replace the data of ${name} with the current data of bucket ${source} of ${from}? Keys that exist only in the mirror are permanently deleted.${orderedNote}`;
    if (!flagArg(args, 'yes') && !(await askConfirmation(io, question))) {
      io.err.write('nothing was changed\n');
      return io.signal.aborted ? exitCodes.interrupted : exitCodes.error;
    }
    await resyncMirror(await mirrorCommandDeps(context), bucket);
    const line = `bucket ${name} is copying bucket ${source} of ${from} again; kvctl mirror status shows the progress\n`;
    const data = { cluster: context.cluster, bucket: name, from, source };
    await write(io.out, context.args.output === 'json' ? json(data) : line);
    return exitCodes.ok;
  },
};
