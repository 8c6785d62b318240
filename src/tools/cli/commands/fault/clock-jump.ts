/** kvctl fault clock-jump: shifts the clock of a node. */
import { type Command, flag, text } from '../../frame/command.js';
import { parseOffset } from '../../parts/fault-arguments.js';
import { inject, lastOptions, nodeMeant, nodeWords } from '../../parts/fault-injection.js';

export const clockJump: Command = {
  command: 'clock-jump <node> <offset>',
  describe: 'Shift the clock of a node forward or back',
  builder: (parser) =>
    lastOptions(
      parser
        .positional('node', { type: 'string', describe: nodeWords })
        .positional('offset', { type: 'string', describe: 'Clock offset, such as +1h; use --back for a negative one' }),
    )
      .option('back', { type: 'boolean', describe: 'Shift the clock back instead of forward' })
      .example('$0 fault clock-jump n1 +1h --for 30s', 'one hour ahead, for 30 seconds')
      .example('$0 fault clock-jump n1 1h --back', 'one hour behind'),
  async run(context, args) {
    const offsetMs = parseOffset(text(args, 'offset')) * (flag(args, 'back') ? -1 : 1);
    return inject(context, args, { kind: 'clock-jump', node: await nodeMeant(context, text(args, 'node')), offsetMs });
  },
};
