/** kvctl fault throttle: limits the bandwidth between two nodes. */
import { type Command, text } from '../../frame/command.js';
import { parseRate } from '../../parts/fault-arguments.js';
import { inject, pairArguments, pairOf } from '../../parts/fault-injection.js';

export const throttle: Command = {
  command: 'throttle <a> <b>',
  describe: 'Limit the bandwidth between two nodes',
  builder: (parser) =>
    pairArguments(parser)
      .option('rate', {
        type: 'string',
        demandOption: true,
        requiresArg: true,
        describe: 'Bytes per second in each direction, such as 64KiB',
      })
      .example('$0 fault throttle n1 n2 --rate 64KiB', 'simulate a slow link'),
  async run(context, args) {
    const bytesPerSecond = parseRate(text(args, 'rate'));
    return inject(context, args, { kind: 'throttle', nodes: await pairOf(context, args), bytesPerSecond });
  },
};
