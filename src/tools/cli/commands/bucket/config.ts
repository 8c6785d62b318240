/** kvctl bucket config: changes or shows the settings of a bucket. */
import { runBucketCommand } from '../../../../client/admin/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import {
  commandLineOnlySettings,
  parseBucketSettings,
  withBucketName,
  withSettingOptions,
} from '../../options/bucket-settings.js';
import { printBucket, showBucket } from './bucket-details.js';

export const config: CliCommand = {
  command: ['config <name>', 'set <name>'],
  describe: 'Change the settings of a bucket; works while it is in use. Without options, show them',
  builder: (parser) =>
    withSettingOptions(withBucketName(parser))
      .example('$0 bucket config sessions --ttl 30m', 'set the default TTL for future writes')
      .example('$0 bucket config users --max-value 0 --cache-share 0', 'reset both settings to their defaults')
      .example('$0 bucket config carts -W 3 -R 1 --strict', 'set the quorums of a leaderless bucket'),
  commandLineOnly: commandLineOnlySettings,
  async run(context, args) {
    const name = stringArg(args, 'name');
    const settings = parseBucketSettings(args);
    if (Object.keys(settings).length === 0) return showBucket(context, name);
    const client = await context.connect();
    const request = { op: 'configureBucket', name, ...settings } as const;
    const { bucket, epoch } = await runBucketCommand(client, request, context.timeoutMs);
    await printBucket(context, bucket, epoch);
    return exitCodes.ok;
  },
};
