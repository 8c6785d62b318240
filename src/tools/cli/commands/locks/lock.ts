/** kvctl lock: runs a command while holding a distributed lock. */
import { lock as take } from '../../../../client/locks/index.js';
import { json, write } from '../../../terminal/index.js';
import { type CliCommand, stringArg, stringListArg } from '../../frame/command.js';
import { allowVariadic, variadicPositional } from '../../options/several-keys.js';
import {
  holdUntilInterrupted,
  lockDeps,
  parseLockOptions,
  releaseQuietly,
  runWhileHeld,
  withLockOptions,
} from './held-locks.js';

export const lock: CliCommand = {
  command: 'lock <name> [words..]',
  describe: 'Run a command while holding a lock; waiters acquire it in arrival order',
  takesData: true,
  builder: (parser) =>
    withLockOptions(allowVariadic(parser))
      .positional('name', { type: 'string', describe: 'Lock name' })
      .positional('words', {
        ...variadicPositional,
        describe: 'The command, after --; without one, hold the lock until Ctrl-C',
      })
      .example('$0 lock backup -- ./backup.sh', 'the command gets an increasing fencing token in KV_FENCING')
      .example('$0 lock backup --wait 5s -- ./backup.sh', 'exit code 6 if the lock is not acquired within 5s')
      .example('$0 lock backup', 'print the fencing token, and hold the lock until Ctrl-C'),
  async run(context, args) {
    const heldLock = await take(
      await lockDeps(context, stringArg(args, 'name')),
      stringArg(args, 'name'),
      parseLockOptions(context, args),
    );
    try {
      const commandArgs = stringListArg(args, 'words');
      if (commandArgs.length > 0) return await runWhileHeld(context, heldLock, commandArgs);
      const { name, fencing } = heldLock;
      await write(context.io.out, context.args.output === 'json' ? json({ name, fencing }) : `${fencing}\n`);
      return await holdUntilInterrupted(context, heldLock);
    } finally {
      await releaseQuietly(heldLock);
    }
  },
};
