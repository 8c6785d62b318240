/** kvctl lease grant: creates a lease. */

import { parseDuration } from '../../../../base/text/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Command, text } from '../../frame/command.js';
import { keyFields } from '../../parts/key-options.js';

export const grant: Command = {
  command: 'grant <name> <ttl>',
  describe: 'Create a lease; it expires unless it is renewed within its TTL',
  builder: (parser) =>
    parser
      .positional('name', { type: 'string', describe: 'Lease name, with a {tag} that the attached keys share' })
      .positional('ttl', { type: 'string', describe: 'TTL of the lease (10s, 5m)' })
      .example(
        "$0 lease grant '{mail}/worker' 30s",
        "then: kvctl put '{mail}/address' 10.0.0.7 --lease '{mail}/worker'",
      ),
  async run(context, args) {
    const name = context.key(text(args, 'name'));
    const client = await context.connectKeys();
    const { bucket } = context.args;
    const { revision } = await client.grant(bucket, name, parseDuration(text(args, 'ttl')), {
      timeoutMs: context.timeoutMs,
    });
    const isJson = context.args.output === 'json';
    await write(context.io.out, isJson ? json({ ...keyFields(name), revision }) : `revision ${revision}\n`);
    return exitCodes.ok;
  },
};
