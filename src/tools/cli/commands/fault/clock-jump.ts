/** kvctl fault clock-jump: shifts the clock of a node. */
import { type Command, flag, text } from '../../frame/command.js';
import { inject, lastOptions, nodeMeant, nodeWords } from '../../parts/fault-injection.js';
import { parseOffset } from '../../parts/fault-words.js';

export const clockJump: Command = {
  command: 'clock-jump <node> <offset>',
  describe: 'Set the clock of a node forward or back',
  builder: (parser) =>
    lastOptions(
      parser
        .positional('node', { type: 'string', describe: nodeWords })
        .positional('offset', { type: 'string', describe: '+1h; back: --back 1h' }),
    )
      .option('back', { type: 'boolean', describe: 'Back, by the offset' })
      .example('$0 fault clock-jump n1 +1h --for 30s', 'and back after half a minute')
      .example('$0 fault clock-jump n1 1h --back', 'an hour back'),
  async run(context, args) {
    const offsetMs = parseOffset(text(args, 'offset')) * (flag(args, 'back') ? -1 : 1);
    return inject(context, args, { kind: 'clock-jump', node: await nodeMeant(context, text(args, 'node')), offsetMs });
  },
};
