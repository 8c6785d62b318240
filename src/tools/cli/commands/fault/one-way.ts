/** kvctl fault one-way: an asymmetric partition, which blocks a link in one direction only. */
import { type CliCommand, stringListArg } from '../../frame/command.js';
import { parseDirection } from './fault-arguments.js';
import { injectAndHealFault, resolveNode, withDurationOptions } from './fault-injection.js';

export const oneWay: CliCommand = {
  command: 'one-way <direction..>',
  describe: 'Block traffic between two nodes in one direction',
  builder: (parser) =>
    withDurationOptions(parser.positional('direction', { type: 'string', describe: '"n1 -> n2", or n1 n2' })).example(
      '$0 fault one-way "n1 -> n2"',
      'n2 receives nothing from n1, but n1 still receives from n2',
    ),
  async run(context, args) {
    const [from, to] = parseDirection(stringListArg(args, 'direction'));
    return injectAndHealFault(context, args, {
      kind: 'one-way',
      from: await resolveNode(context, from),
      to: await resolveNode(context, to),
    });
  },
};
