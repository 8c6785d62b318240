/** kvctl fault reset: resets the connections between two nodes once. */
import type { CliCommand } from '../../frame/command.js';
import { injectAndHealFault, resolveNodePair, withNodePair } from './fault-injection.js';

export const reset: CliCommand = {
  command: 'reset <a> <b>',
  describe: 'Reset the connections between two nodes once; they reconnect automatically',
  builder: (parser) => withNodePair(parser),
  async run(context, args) {
    return injectAndHealFault(context, args, { kind: 'reset', nodes: await resolveNodePair(context, args) });
  },
};
