/** kvctl fault split: partitions the nodes into groups that cannot reach each other. */
import { type CliCommand, stringListArg } from '../../frame/command.js';
import { parseGroups } from './fault-arguments.js';
import { faultTargetOf, injectAndHealFault, withDurationOptions } from './fault-injection.js';

export const split: CliCommand = {
  command: 'split <groups..>',
  describe: 'Partition the nodes into isolated groups',
  builder: (parser) =>
    withDurationOptions(
      parser.positional('groups', { type: 'string', describe: 'The groups, such as "n1,n2 | n3,n4,n5"' }),
    )
      .example('$0 fault split "n1,n2 | n3,n4,n5" --for 10s', 'isolate a minority of two for ten seconds')
      .example('$0 fault split n1,n2', 'the remaining nodes form the other group'),
  async run(context, args) {
    const groups = parseGroups(stringListArg(args, 'groups'), faultTargetOf(context).nodes);
    return injectAndHealFault(context, args, { kind: 'split', groups });
  },
};
