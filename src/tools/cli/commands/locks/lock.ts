/** kvctl lock: runs a command while holding a distributed lock. */
import { lock as take } from '../../../../client/locks/index.js';
import { operand, operands } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import {
  holdUntilInterrupted,
  lockDeps,
  lockOptions,
  parseLockOptions,
  releaseQuietly,
  runWhileHeld,
  withWaitNotice,
} from './held-locks.js';

export const lock = defineCommand({
  name: 'lock',
  describe: 'Run a command while holding a lock; waiters acquire it in arrival order',
  takesData: true,
  args: {
    name: operand('Lock name'),
    words: operands('The command, after --; without one, hold the lock until Ctrl-C', { gives: 'program' }),
    ...lockOptions,
  },
  examples: [
    ['kvctl lock backup -- ./backup.sh', 'the command gets an increasing fencing token in KV_FENCING'],
    ['kvctl lock backup --wait 5s -- ./backup.sh', 'exit code 6 if the lock is not acquired within 5s'],
    ['kvctl lock backup', 'print the fencing token, and hold the lock until Ctrl-C'],
  ],
  epilogue: 'To list locks, use `kvctl lease ls` or the console. To free one by force, use `kvctl lease revoke`.',
  async run(context, args) {
    if (args.words.length === 0 && (args.name === 'ls' || args.name === 'list'))
      context.warn(
        `this takes a lock named ${args.name}. To list locks, run \`kvctl lease ls${context.typedBucketOption}\``,
      );
    const acquisition = take(await lockDeps(context, args.name), args.name, parseLockOptions(context, args));
    const heldLock = await withWaitNotice(context, { name: args.name, kind: 'lock' }, acquisition);
    try {
      const commandArgs = args.words;
      if (commandArgs.length > 0) return await runWhileHeld(context, heldLock, commandArgs);
      const { name, fencing } = heldLock;
      await context.print({ name, fencing }, `${fencing}\n`);
      return await holdUntilInterrupted(context, heldLock);
    } finally {
      await releaseQuietly(heldLock);
    }
  },
});
