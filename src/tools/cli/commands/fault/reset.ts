/** kvctl fault reset: resets the connections between two nodes once. */
import type { Command } from '../../frame/command.js';
import { inject, pairArguments, pairOf } from '../../parts/fault-injection.js';

export const reset: Command = {
  command: 'reset <a> <b>',
  describe: 'Reset the connections between two nodes once; they reconnect automatically',
  builder: (parser) => pairArguments(parser),
  async run(context, args) {
    return inject(context, args, { kind: 'reset', nodes: await pairOf(context, args) });
  },
};
