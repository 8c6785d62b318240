/** kvctl lease show: shows the remaining TTL of a lease and the keys attached to it. */
import { shownBytes } from '../../../../base/index.js';
import { counted, formatAge } from '../../../../base/text/index.js';
import { exitCodes, inOneLine, json, write } from '../../../terminal/index.js';
import { type Command, text } from '../../frame/command.js';
import { keyFields } from '../../parts/key-options.js';

export const show: Command = {
  command: ['show <name>', 'timetolive'],
  describe: 'Show the TTL and attached keys of a lease',
  builder: (parser) => parser.positional('name', { type: 'string', describe: 'Lease name' }),
  async run(context, args) {
    const { io, timeoutMs } = context;
    const name = context.key(text(args, 'name'));
    const client = await context.connectKeys();
    const found = await client.lease(context.args.bucket, name, { timeoutMs });
    if (found === undefined) {
      io.err.write(`kvctl: NOT_FOUND: no such lease: ${inOneLine(text(args, 'name'))}\n`);
      return exitCodes.notFound;
    }
    const { keys, ...facts } = found;
    if (context.args.output === 'json') {
      await write(io.out, json({ ...keyFields(name), ...facts, keys: keys.map(shownBytes) }));
      return exitCodes.ok;
    }
    const { leftMs, grantedMs, revision, keyCount } = facts;
    const times = `${formatAge(leftMs)} left of ${formatAge(grantedMs)}`;
    const lines = keys.map((key) => `${context.keyText(key)}\n`);
    const rest = keyCount > keys.length ? `... and ${keyCount - keys.length} more\n` : '';
    await write(io.out, `${times}, revision ${revision}, ${counted(keyCount, 'key')}\n${lines.join('')}${rest}`);
    return exitCodes.ok;
  },
};
