/**
 * kvctl elect: leader election. Campaigns with a value that other clients can read, or prints the current leader's
 * value.
 */
import { leaderKey, elect as stand } from '../../../../client/locks/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { operand, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';
import { writeValue } from '../../output/value-output.js';
import {
  holdUntilInterrupted,
  lockDeps,
  lockOptions,
  parseLockOptions,
  releaseQuietly,
  withWaitNotice,
} from './held-locks.js';

export const elect = defineCommand({
  name: 'elect',
  describe: 'Campaign in a leader election, or show the leader; with a value, lead until Ctrl-C',
  takesData: true,
  args: {
    name: operand('Election name'),
    value: optionalOperand('The value to publish as leader; omit it to print the current leader', { gives: 'value' }),
    ...lockOptions,
  },
  examples: [
    ['kvctl elect primary 10.0.0.7', 'print the fencing token, and lead until Ctrl-C'],
    ['kvctl elect primary', 'print the leader; exit code 3 if there is none'],
    ["kvctl watch --key '{primary}/leader'", 'observe leader changes'],
  ],
  async run(context, args) {
    const { name, value } = args;
    if (value === undefined) {
      for (const ignoredOption of (['ttl', 'wait', 'holder'] as const).filter(args.isOnCommandLine)) {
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
    const acquisition = stand(
      await lockDeps(context, name),
      name,
      bytes,
      (heldLock) => heldLock,
      parseLockOptions(context, args),
    );
    const leadership = await withWaitNotice(context, { name, kind: 'election' }, acquisition);
    try {
      const { fencing } = leadership;
      const jsonFields = { ...keyFields(Buffer.from(leaderKey(name))), fencing };
      await context.print(jsonFields, `${fencing}\n`);
      return await holdUntilInterrupted(context, leadership);
    } finally {
      await releaseQuietly(leadership);
    }
  },
});
