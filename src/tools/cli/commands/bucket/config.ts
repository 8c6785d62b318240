/** kvctl bucket config: changes or shows the settings of a bucket. */
import { runBucketCommand } from '../../../../client/admin/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Command, text } from '../../frame/command.js';
import { nameArgument, settingOptions, settingsGiven, typedSettings } from '../../parts/bucket-settings.js';
import { show, showBucket } from '../../parts/buckets.js';

export const config: Command = {
  command: ['config <name>', 'set <name>'],
  describe: 'Change the settings of a bucket; works while it is in use. Without options, show them',
  builder: (parser) =>
    settingOptions(nameArgument(parser))
      .example('$0 bucket config sessions --ttl 30m', 'set the default TTL for future writes')
      .example('$0 bucket config users --max-value 0 --cache-share 0', 'reset both settings to their defaults')
      .example('$0 bucket config carts -W 3 -R 1 --strict', 'set the quorums of a leaderless bucket'),
  typedOnly: typedSettings,
  async run(context, args) {
    const name = text(args, 'name');
    const settings = settingsGiven(args);
    if (Object.keys(settings).length === 0) return showBucket(context, name);
    const client = await context.connect();
    const request = { op: 'configureBucket', name, ...settings } as const;
    const { bucket, epoch } = await runBucketCommand(client, request, context.timeoutMs);
    await show(context, bucket, epoch);
    return exitCodes.ok;
  },
};
