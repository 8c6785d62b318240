/** kvctl fault majorities-ring: a partition in which each node reaches a different majority. */
import type { Command } from '../../frame/command.js';
import { inject, lastOptions } from '../../parts/fault-injection.js';

export const majoritiesRing: Command = {
  command: 'majorities-ring',
  describe: 'Let every node hear a majority, but no two the same one',
  builder: (parser) => lastOptions(parser).example('$0 fault majorities-ring --for 20s', 'with five nodes, best'),
  run: (context, args) => inject(context, args, { kind: 'majorities-ring' }),
};
