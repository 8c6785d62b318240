/** kvctl fault clock-jump: shifts the clock of a node. */
import { type CliCommand, flagArg, stringArg } from '../../frame/command.js';
import { parseOffset } from './fault-arguments.js';
import { injectAndHealFault, nodeArgumentHelp, resolveNode, withDurationOptions } from './fault-injection.js';

export const clockJump: CliCommand = {
  command: 'clock-jump <node> <offset>',
  describe: 'Shift the clock of a node forward or back',
  builder: (parser) =>
    withDurationOptions(
      parser
        .positional('node', { type: 'string', describe: nodeArgumentHelp })
        .positional('offset', { type: 'string', describe: 'Clock offset, such as +1h; use --back for a negative one' }),
    )
      .option('back', { type: 'boolean', describe: 'Shift the clock back instead of forward' })
      .example('$0 fault clock-jump n1 +1h --for 30s', 'one hour ahead, for 30 seconds')
      .example('$0 fault clock-jump n1 1h --back', 'one hour behind'),
  async run(context, args) {
    const offsetMs = parseOffset(stringArg(args, 'offset')) * (flagArg(args, 'back') ? -1 : 1);
    return injectAndHealFault(context, args, {
      kind: 'clock-jump',
      node: await resolveNode(context, stringArg(args, 'node')),
      offsetMs,
    });
  },
};
