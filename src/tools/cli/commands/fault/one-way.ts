/** kvctl fault one-way: an asymmetric partition, which blocks a link in one direction only. */
import { type Command, texts } from '../../frame/command.js';
import { parseDirection } from '../../parts/fault-arguments.js';
import { inject, lastOptions, nodeMeant } from '../../parts/fault-injection.js';

export const oneWay: Command = {
  command: 'one-way <direction..>',
  describe: 'Block traffic between two nodes in one direction',
  builder: (parser) =>
    lastOptions(parser.positional('direction', { type: 'string', describe: '"n1 -> n2", or n1 n2' })).example(
      '$0 fault one-way "n1 -> n2"',
      'n2 receives nothing from n1, but n1 still receives from n2',
    ),
  async run(context, args) {
    const [from, to] = parseDirection(texts(args, 'direction'));
    return inject(context, args, {
      kind: 'one-way',
      from: await nodeMeant(context, from),
      to: await nodeMeant(context, to),
    });
  },
};
