/** kvctl lock: runs a command while holding a distributed lock. */
import { lock as take } from '../../../client/locks/index.js';
import { json, write } from '../../terminal/index.js';
import { type Command, text, texts } from '../frame/command.js';
import { holdOn, holdOptions, letGo, lockParts, runWhileHeld, withHolding } from '../parts/held-locks.js';
import { severalArguments, takingSeveral } from '../parts/several-keys.js';

export const lock: Command = {
  command: 'lock <name> [words..]',
  describe: 'Run a command while a lock is held: one at a time, in the order in which they came',
  builder: (parser) =>
    withHolding(takingSeveral(parser))
      .positional('name', { type: 'string', describe: 'The name of the lock' })
      .positional('words', { ...severalArguments, describe: 'Behind --: the command. None: hold it until Ctrl-C' })
      .example('$0 lock backup -- ./backup.sh', 'KV_FENCING is greater than that of any holder before')
      .example('$0 lock backup --wait 5s -- ./backup.sh', 'exit code 6 when others hold it for so long')
      .example('$0 lock backup', 'print the number, and hold the lock until Ctrl-C'),
  async run(context, args) {
    const held = await take(await lockParts(context), text(args, 'name'), holdOptions(context, args));
    try {
      const words = texts(args, 'words');
      if (words.length > 0) return await runWhileHeld(context, held, words);
      const { name, fencing } = held;
      await write(context.io.out, context.args.output === 'json' ? json({ name, fencing }) : `${fencing}\n`);
      return await holdOn(context, held);
    } finally {
      await letGo(held);
    }
  },
};
