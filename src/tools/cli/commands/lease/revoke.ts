/** kvctl lease revoke: revokes a lease and deletes the keys attached to it. */
import { escapeToOneLine, exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';

export const revoke: CliCommand = {
  command: ['revoke <name>', 'rm'],
  describe: 'Revoke a lease and delete its attached keys',
  builder: (parser) => parser.positional('name', { type: 'string', describe: 'Lease name' }),
  async run(context, args) {
    const name = context.parseKey(stringArg(args, 'name'));
    const client = await context.connectKeyClient();
    const { found, revision } = await client.revoke(context.args.bucket, name, { timeoutMs: context.timeoutMs });
    if (context.args.output === 'json') await write(context.io.out, json({ ...keyFields(name), found, revision }));
    if (found) return exitCodes.ok;
    context.io.err.write(`kvctl: NOT_FOUND: no such lease: ${escapeToOneLine(stringArg(args, 'name'))}\n`);
    return exitCodes.notFound;
  },
};
