/** kvctl lease ls: lists the leases of a bucket. */

import { formatAge } from '../../../../base/text/index.js';
import { fetchLeases } from '../../../../client/admin/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { CliCommand } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';

const columns = [
  { name: 'NAME' },
  { name: 'REVISION', right: true },
  { name: 'LEFT', right: true },
  { name: 'OF', right: true },
  { name: 'KEYS', right: true },
];

export const ls: CliCommand = {
  command: ['ls', 'list'],
  describe: 'List the leases of a bucket',
  builder: (parser) => parser.example('$0 lease ls -b jobs', 'show the remaining TTL and key count of each lease'),
  async run(context) {
    const { io, timeoutMs, args } = context;
    const client = await context.connect();
    const { leases, silent, isTruncated } = await fetchLeases(client, args.bucket, timeoutMs);
    if (args.output === 'json') {
      const jsonLeases = leases.map(({ name, ...metadata }) => ({ ...keyFields(name), ...metadata }));
      await write(io.out, json({ bucket: args.bucket, leases: jsonLeases, silent }));
    } else {
      const rows = leases.map(({ name, revision, leftMs, grantedMs, keyCount }) => [
        context.keyText(name),
        String(revision),
        formatAge(leftMs),
        formatAge(grantedMs),
        String(keyCount),
      ]);
      await write(io.out, table(columns, rows, colorsFor(io.out, io.env)));
    }
    if (silent.length > 0) io.err.write(`kvctl: ${silent.join(', ')} did not respond, so the list may be incomplete\n`);
    if (isTruncated) io.err.write('kvctl: the list is incomplete, because the bucket has too many leases to show\n');
    return exitCodes.ok;
  },
};
