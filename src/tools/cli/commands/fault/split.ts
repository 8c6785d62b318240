/** kvctl fault split: partitions the nodes into groups that cannot reach each other. */
import { type Command, texts } from '../../frame/command.js';
import { faultGroundOf, inject, lastOptions } from '../../parts/fault-injection.js';
import { parseGroups } from '../../parts/fault-words.js';

export const split: Command = {
  command: 'split <groups..>',
  describe: 'Cut the nodes into groups that do not hear each other',
  builder: (parser) =>
    lastOptions(parser.positional('groups', { type: 'string', describe: '"n1,n2 | n3,n4,n5"' }))
      .example('$0 fault split "n1,n2 | n3,n4,n5" --for 10s', 'a minority of two, for ten seconds')
      .example('$0 fault split n1,n2', 'the same: the others are the other side'),
  async run(context, args) {
    const groups = parseGroups(texts(args, 'groups'), faultGroundOf(context).nodes);
    return inject(context, args, { kind: 'split', groups });
  },
};
