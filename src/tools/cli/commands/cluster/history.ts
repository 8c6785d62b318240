/** kvctl cluster history: lists the changes of the cluster map. */

import { formatTime, parseCount } from '../../../../base/text/index.js';
import { fetchMapHistory } from '../../../../client/admin/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import { type CliCommand, optionalStringArg, stringArg } from '../../frame/command.js';

export const history: CliCommand = {
  command: 'history',
  describe: 'List the changes of the cluster map; oldest first',
  builder: (parser) =>
    parser
      .option('limit', { type: 'string', default: '20', requiresArg: true, describe: 'Maximum number of changes' })
      .option('before', {
        type: 'string',
        requiresArg: true,
        describe: 'Only changes before this epoch (version of the cluster map)',
      })
      .example('$0 cluster history', 'show the last 20 changes')
      .example('$0 cluster history --before 40 --limit 100', 'show older changes')
      .example('$0 cluster history -o json', 'include the details of each change'),
  async run(context, args) {
    const limit = parseCount(stringArg(args, 'limit'), '--limit', 1);
    const beforeText = optionalStringArg(args, 'before');
    const beforeEpoch = beforeText === undefined ? undefined : parseCount(beforeText, '--before', 1);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const newestFirst = await fetchMapHistory(client, limit, beforeEpoch, timeoutMs);
    const changes = [...newestFirst].sort((a, b) => a.epoch - b.epoch);
    if (context.args.output === 'json') {
      await write(io.out, json({ cluster: context.cluster, changes }));
      return exitCodes.ok;
    }
    const rows = changes.map(({ epoch, atMs, kind, summary }) => [epoch, formatTime(atMs), kind, summary]);
    const columns = [{ name: 'EPOCH', right: true }, { name: 'TIME' }, { name: 'KIND' }, { name: 'SUMMARY' }];
    await write(io.out, table(columns, rows, colorsFor(io.out, io.env)));
    const oldestEpoch = changes[0]?.epoch ?? 0;
    if (changes.length >= limit && oldestEpoch > 1)
      io.err.write(`to list older changes, use --before ${oldestEpoch}\n`);
    return exitCodes.ok;
  },
};
