/**
 * kvctl elect: leader election. Campaigns with a value that other clients can read, or prints the current leader's
 * value.
 */
import { RingraftError } from '../../../base/index.js';
import { leaderKey, elect as stand } from '../../../client/locks/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Command, optionalText, text } from '../frame/command.js';
import { holdOn, holdOptions, letGo, lockParts, withHolding } from '../parts/held-locks.js';
import { keyFields } from '../parts/key-options.js';
import { writeValue } from '../parts/value-output.js';

export const elect: Command = {
  command: 'elect <name> [value]',
  describe: 'Stand for an election: lead until Ctrl-C; without a value say who leads',
  builder: (parser) =>
    withHolding(parser)
      .positional('name', { type: 'string', describe: 'The name of the election' })
      .positional('value', { type: 'string', describe: 'What others read of the one who leads' })
      .example('$0 elect primary 10.0.0.7', 'print the number of the office, and lead until Ctrl-C')
      .example('$0 elect primary', 'who leads; exit code 3: nobody')
      .example("$0 watch --key '{primary}/leader'", 'each one who leads from now on'),
  async run(context, args) {
    const name = text(args, 'name');
    const value = optionalText(args, 'value');
    if (value === undefined) {
      const ignored = ['ttl', 'wait'].find((option) => context.isTyped(option));
      if (ignored !== undefined) {
        throw new RingraftError(
          'BAD_REQUEST',
          `--${ignored} is for a candidate: give a value, or leave it out to see the leader`,
        );
      }
      const client = await context.connect();
      const key = Buffer.from(leaderKey(name));
      const found = await client.get(context.args.bucket, key, { timeoutMs: context.timeoutMs });
      if (found === undefined) {
        context.io.err.write(`kvctl: NOT_FOUND: nobody leads ${name}\n`);
        return exitCodes.notFound;
      }
      await writeValue(context, key, found.value, { revision: found.revision });
      return exitCodes.ok;
    }
    const bytes = context.value(value);
    const held = await stand(await lockParts(context), name, bytes, (own) => own, holdOptions(context, args));
    try {
      const { fencing } = held;
      const shown = { ...keyFields(Buffer.from(leaderKey(name))), fencing };
      await write(context.io.out, context.args.output === 'json' ? json(shown) : `${fencing}\n`);
      return await holdOn(context, held);
    } finally {
      await letGo(held);
    }
  },
};
