/**
 * kvctl elect: leader election. Campaigns with a value that other clients can read, or prints the current leader's
 * value.
 */
import { leaderKey, elect as stand } from '../../../client/locks/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Command, optionalText, text } from '../frame/command.js';
import { holdOn, holdOptions, lockParts, releaseQuietly, withHolding } from '../parts/held-locks.js';
import { keyFields } from '../parts/key-options.js';
import { writeValue } from '../parts/value-output.js';

export const elect: Command = {
  command: 'elect <name> [value]',
  describe: 'Campaign in a leader election, or show the leader; with a value, lead until Ctrl-C',
  builder: (parser) =>
    withHolding(parser)
      .positional('name', { type: 'string', describe: 'Election name' })
      .positional('value', {
        type: 'string',
        describe: 'The value to publish as leader; omit it to print the current leader',
      })
      .example('$0 elect primary 10.0.0.7', 'print the fencing token, and lead until Ctrl-C')
      .example('$0 elect primary', 'print the leader; exit code 3 if there is none')
      .example("$0 watch --key '{primary}/leader'", 'observe leader changes'),
  async run(context, args) {
    const name = text(args, 'name');
    const value = optionalText(args, 'value');
    if (value === undefined) {
      for (const ignored of ['ttl', 'wait'].filter((option) => context.isTyped(option))) {
        context.warn(`--${ignored} has no effect without a value, because elect then only prints the leader`);
      }
      const client = await context.connectKeys();
      const key = Buffer.from(leaderKey(name));
      const found = await client.get(context.args.bucket, key, { timeoutMs: context.timeoutMs });
      if (found === undefined) {
        context.io.err.write(`kvctl: NOT_FOUND: election ${name} has no leader\n`);
        return exitCodes.notFound;
      }
      await writeValue(context, key, found.value, { revision: found.revision });
      return exitCodes.ok;
    }
    const bytes = context.value(value);
    const held = await stand(await lockParts(context, name), name, bytes, (own) => own, holdOptions(context, args));
    try {
      const { fencing } = held;
      const shown = { ...keyFields(Buffer.from(leaderKey(name))), fencing };
      await write(context.io.out, context.args.output === 'json' ? json(shown) : `${fencing}\n`);
      return await holdOn(context, held);
    } finally {
      await releaseQuietly(held);
    }
  },
};
