/** kvctl count: counts keys. */
import { exitCodes, json, write } from '../../../terminal/index.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import type { CliCommand } from '../../frame/command.js';
import { filterOption, withFilter } from '../../options/key-filter.js';
import { parsePrefixOption, withPrefix } from '../../options/prefix.js';
import { explainEmptyList } from '../../options/prefix-hints.js';
import { availableOption, scanConsistencyOptions } from '../../options/scan-consistency.js';
import { parseKeyRange, withRangeOptions } from '../../options/scan-range.js';
import { snapshotOption, snapshotOptionOf } from '../../options/scan-snapshot.js';

export const count: CliCommand = {
  command: 'count [PREFIX]',
  describe: 'Count keys: all keys of a bucket, or those with a prefix',
  takesData: true,
  readsHelpAsData: true,
  builder: (parser) =>
    withRangeOptions(withFilter(withPrefix(parser)))
      .option('available', availableOption)
      .option('snapshot', snapshotOption)
      .example('$0 count -b cities', 'count all keys')
      .example('$0 count -b cities IS/', 'count the keys with the prefix IS/'),
  // `KVCTL_PREFIX`, set for `scan`, must not silently reduce the count.
  commandLineOnly: ['prefix', 'filter'],
  async run(context, args) {
    const range = {
      ...parsePrefixOption(context, args),
      ...filterOption(args),
      ...parseKeyRange(context, args),
      ...snapshotOptionOf(context, args),
    };
    const client = await context.connectKeyClient();
    const keyCount = await client.count(context.args.bucket, { ...range, ...scanConsistencyOptions(context, args) });
    if (keyCount === 0) await explainEmptyList(context, args);
    await write(context.io.out, context.args.output === 'json' ? json({ count: keyCount }) : `${keyCount}\n`);
    return exitCodes.ok;
  },
  explainFailure: withReadAdvice,
};
