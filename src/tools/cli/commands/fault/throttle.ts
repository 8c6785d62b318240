/** kvctl fault throttle: limits the bandwidth between two nodes. */
import { type CliCommand, stringArg } from '../../frame/command.js';
import { parseRate } from './fault-arguments.js';
import { injectAndHealFault, resolveNodePair, withNodePair } from './fault-injection.js';

export const throttle: CliCommand = {
  command: 'throttle <a> <b>',
  describe: 'Limit the bandwidth between two nodes',
  builder: (parser) =>
    withNodePair(parser)
      .option('rate', {
        type: 'string',
        demandOption: true,
        requiresArg: true,
        describe: 'Bytes per second in each direction, such as 64KiB',
      })
      .example('$0 fault throttle n1 n2 --rate 64KiB', 'simulate a slow link'),
  async run(context, args) {
    const bytesPerSecond = parseRate(stringArg(args, 'rate'));
    return injectAndHealFault(context, args, {
      kind: 'throttle',
      nodes: await resolveNodePair(context, args),
      bytesPerSecond,
    });
  },
};
