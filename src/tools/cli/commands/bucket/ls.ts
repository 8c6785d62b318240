/** kvctl bucket ls: lists the buckets. */
import { toBucketDescription } from '../../../../client/admin/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import { fetchMapWithFallback } from '../../connection/without-majority.js';
import type { CliCommand } from '../../frame/command.js';
import { bucketTable } from '../../options/bucket-settings.js';

export const ls: CliCommand = {
  command: ['ls', 'list'],
  describe: 'List buckets and their settings',
  builder: (parser) => parser.example('$0 bucket ls -o json', 'print JSON'),
  async run(context) {
    const { io } = context;
    const client = await context.connect();
    const { epoch, buckets: allBuckets } = await fetchMapWithFallback(context, client);
    const buckets = allBuckets.filter(({ isRemoved }) => !isRemoved);
    if (context.args.output === 'json') {
      await write(io.out, json({ cluster: context.cluster, epoch, buckets: buckets.map(toBucketDescription) }));
    } else {
      const { columns, rows } = bucketTable(buckets);
      await write(io.out, table(columns, rows, colorsFor(io.out, io.env)));
    }
    return exitCodes.ok;
  },
};
