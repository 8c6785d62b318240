/** kvctl lock: runs a command while holding a distributed lock. */
import { lock as take } from '../../../client/locks/index.js';
import { json, write } from '../../terminal/index.js';
import { type Command, text, texts } from '../frame/command.js';
import { holdOn, holdOptions, lockParts, releaseQuietly, runWhileHeld, withHolding } from '../parts/held-locks.js';
import { severalArguments, takingSeveral } from '../parts/several-keys.js';

export const lock: Command = {
  command: 'lock <name> [words..]',
  describe: 'Run a command while holding a lock; waiters acquire it in arrival order',
  builder: (parser) =>
    withHolding(takingSeveral(parser))
      .positional('name', { type: 'string', describe: 'Lock name' })
      .positional('words', {
        ...severalArguments,
        describe: 'The command, after --; without one, hold the lock until Ctrl-C',
      })
      .example('$0 lock backup -- ./backup.sh', 'the command gets an increasing fencing token in KV_FENCING')
      .example('$0 lock backup --wait 5s -- ./backup.sh', 'exit code 6 if the lock is not acquired within 5s')
      .example('$0 lock backup', 'print the fencing token, and hold the lock until Ctrl-C'),
  async run(context, args) {
    const held = await take(
      await lockParts(context, text(args, 'name')),
      text(args, 'name'),
      holdOptions(context, args),
    );
    try {
      const words = texts(args, 'words');
      if (words.length > 0) return await runWhileHeld(context, held, words);
      const { name, fencing } = held;
      await write(context.io.out, context.args.output === 'json' ? json({ name, fencing }) : `${fencing}\n`);
      return await holdOn(context, held);
    } finally {
      await releaseQuietly(held);
    }
  },
};
