/** kvctl lease renew: resets a lease to its full TTL. */
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';

export const renew: CliCommand = {
  command: ['renew <name>', 'keep-alive'],
  describe: 'Reset a lease to its full TTL; exit code 4 if it has expired or was revoked',
  builder: (parser) => parser.positional('name', { type: 'string', describe: 'Lease name' }),
  async run(context, args) {
    const name = context.parseKey(stringArg(args, 'name'));
    const client = await context.connectKeyClient();
    const { revision } = await client.renew(context.args.bucket, name, { timeoutMs: context.timeoutMs });
    const isJson = context.args.output === 'json';
    await write(context.io.out, isJson ? json({ ...keyFields(name), revision }) : `revision ${revision}\n`);
    return exitCodes.ok;
  },
};
