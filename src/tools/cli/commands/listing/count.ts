/** kvctl count: counts keys. */
import { withReadAdvice } from '../../connection/without-majority.js';
import { defineCommand } from '../../frame/command.js';
import { filterOption, filterOptionOf } from '../../options/key-filter.js';
import { parsePrefixOption, prefixArgs } from '../../options/prefix.js';
import { explainEmptyList } from '../../options/prefix-hints.js';
import { availableOption, scanConsistencyOptions } from '../../options/scan-consistency.js';
import { parseKeyRange, rangeOptions } from '../../options/scan-range.js';
import { snapshotOption, snapshotOptionOf } from '../../options/scan-snapshot.js';

export const count = defineCommand({
  name: 'count',
  describe: 'Count keys: all keys of a bucket, or those with a prefix',
  takesData: true,
  onlyReads: true,
  args: {
    ...prefixArgs,
    // `KVCTL_PREFIX`, set for `scan`, must not silently reduce the count.
    prefix: { ...prefixArgs.prefix, ignoresEnvironment: true },
    filter: { ...filterOption, ignoresEnvironment: true },
    ...rangeOptions,
    available: availableOption,
    snapshot: snapshotOption,
  },
  examples: [
    ['kvctl count -b cities', 'count all keys'],
    ['kvctl count -b cities IS/', 'count the keys with the prefix IS/'],
  ],
  explainFailure: withReadAdvice,
  async run(context, args) {
    const range = {
      ...parsePrefixOption(context, args),
      ...filterOptionOf(args.filter),
      ...parseKeyRange(context, args),
      ...snapshotOptionOf(context, args),
    };
    const client = await context.connectKeyClient();
    const keyCount = await client.count(context.args.bucket, {
      ...range,
      ...scanConsistencyOptions(context, args.available),
    });
    if (keyCount === 0) await explainEmptyList(context, args.PREFIX);
    await context.print({ count: keyCount }, `${keyCount}\n`);
  },
});
