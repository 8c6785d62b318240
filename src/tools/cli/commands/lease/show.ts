/** kvctl lease show: shows the remaining TTL of a lease and the keys attached to it. */
import { toJsonBytes } from '../../../../base/index.js';
import { formatAge, pluralize } from '../../../../base/text/index.js';
import { escapeToOneLine, exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';

export const show: CliCommand = {
  command: ['show <name>', 'timetolive'],
  describe: 'Show the TTL and attached keys of a lease',
  builder: (parser) => parser.positional('name', { type: 'string', describe: 'Lease name' }),
  async run(context, args) {
    const { io, timeoutMs } = context;
    const name = context.parseKey(stringArg(args, 'name'));
    const client = await context.connectKeyClient();
    const leaseInfo = await client.lease(context.args.bucket, name, { timeoutMs });
    if (leaseInfo === undefined) {
      io.err.write(`kvctl: NOT_FOUND: no such lease: ${escapeToOneLine(stringArg(args, 'name'))}\n`);
      return exitCodes.notFound;
    }
    const { keys, ...metadata } = leaseInfo;
    if (context.args.output === 'json') {
      await write(io.out, json({ ...keyFields(name), ...metadata, keys: keys.map(toJsonBytes) }));
      return exitCodes.ok;
    }
    const { leftMs, grantedMs, revision, keyCount } = metadata;
    const ttlText = `${formatAge(leftMs)} left of ${formatAge(grantedMs)}`;
    const lines = keys.map((key) => `${context.keyText(key)}\n`);
    const moreKeysText = keyCount > keys.length ? `... and ${keyCount - keys.length} more\n` : '';
    await write(
      io.out,
      `${ttlText}, revision ${revision}, ${pluralize(keyCount, 'key')}\n${lines.join('')}${moreKeysText}`,
    );
    return exitCodes.ok;
  },
};
