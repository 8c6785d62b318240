/** kvctl count: counts keys. */
import { exitCodes, json, write } from '../../terminal/index.js';
import type { Command } from '../frame/command.js';
import { filterOption, withFilter } from '../parts/key-filter.js';
import { prefixOf, withPrefix } from '../parts/prefix.js';
import { explainEmptyList } from '../parts/prefix-hints.js';
import { availableOption, scanLevel } from '../parts/scan-level.js';
import { boundsOf, withBounds } from '../parts/scan-range.js';
import { snapshotOf, snapshotOption } from '../parts/scan-snapshot.js';
import { advisedRead } from '../parts/without-majority.js';

export const count: Command = advisedRead({
  command: 'count [PREFIX]',
  describe: 'Count keys: all keys of a bucket, or those with a prefix',
  builder: (parser) =>
    withBounds(withFilter(withPrefix(parser)))
      .option('available', availableOption)
      .option('snapshot', snapshotOption)
      .example('$0 count -b cities', 'count all keys')
      .example('$0 count -b cities IS/', 'count the keys with the prefix IS/'),
  // `KVCTL_PREFIX`, set for `scan`, must not silently reduce the count.
  typedOnly: ['prefix', 'filter'],
  async run(context, args) {
    const bounds = {
      ...prefixOf(context, args),
      ...filterOption(args),
      ...boundsOf(context, args),
      ...snapshotOf(context, args),
    };
    const client = await context.connectKeys();
    const keys = await client.count(context.args.bucket, { ...bounds, ...scanLevel(context, args) });
    if (keys === 0) await explainEmptyList(context, args);
    await write(context.io.out, context.args.output === 'json' ? json({ count: keys }) : `${keys}\n`);
    return exitCodes.ok;
  },
});
