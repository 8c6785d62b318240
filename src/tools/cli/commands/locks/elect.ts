/**
 * kvctl elect: leader election. Campaigns with a value that other clients can read, or prints the current leader's
 * value.
 */
import { leaderKey, elect as stand } from '../../../../client/locks/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, optionalStringArg, stringArg } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';
import { writeValue } from '../../output/value-output.js';
import { holdUntilInterrupted, lockDeps, parseLockOptions, releaseQuietly, withLockOptions } from './held-locks.js';

export const elect: CliCommand = {
  command: 'elect <name> [value]',
  describe: 'Campaign in a leader election, or show the leader; with a value, lead until Ctrl-C',
  takesData: true,
  builder: (parser) =>
    withLockOptions(parser)
      .positional('name', { type: 'string', describe: 'Election name' })
      .positional('value', {
        type: 'string',
        describe: 'The value to publish as leader; omit it to print the current leader',
      })
      .example('$0 elect primary 10.0.0.7', 'print the fencing token, and lead until Ctrl-C')
      .example('$0 elect primary', 'print the leader; exit code 3 if there is none')
      .example("$0 watch --key '{primary}/leader'", 'observe leader changes'),
  async run(context, args) {
    const name = stringArg(args, 'name');
    const value = optionalStringArg(args, 'value');
    if (value === undefined) {
      for (const ignoredOption of ['ttl', 'wait'].filter((option) => context.isOnCommandLine(option))) {
        context.warn(`--${ignoredOption} has no effect without a value, because elect then only prints the leader`);
      }
      const client = await context.connectKeyClient();
      const key = Buffer.from(leaderKey(name));
      const leaderEntry = await client.get(context.args.bucket, key, { timeoutMs: context.timeoutMs });
      if (leaderEntry === undefined) {
        context.io.err.write(`kvctl: NOT_FOUND: election ${name} has no leader\n`);
        return exitCodes.notFound;
      }
      await writeValue(context, key, leaderEntry.value, { revision: leaderEntry.revision });
      return exitCodes.ok;
    }
    const bytes = context.parseValue(value);
    const leadership = await stand(
      await lockDeps(context, name),
      name,
      bytes,
      (heldLock) => heldLock,
      parseLockOptions(context, args),
    );
    try {
      const { fencing } = leadership;
      const jsonFields = { ...keyFields(Buffer.from(leaderKey(name))), fencing };
      await write(context.io.out, context.args.output === 'json' ? json(jsonFields) : `${fencing}\n`);
      return await holdUntilInterrupted(context, leadership);
    } finally {
      await releaseQuietly(leadership);
    }
  },
};
