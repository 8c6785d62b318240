/** kvctl fault majorities-ring: a partition in which each node reaches a different majority. */
import type { Command } from '../../frame/command.js';
import { inject, lastOptions } from '../../parts/fault-injection.js';

export const majoritiesRing: Command = {
  command: 'majorities-ring',
  describe: 'Partition so that each node reaches a different majority',
  builder: (parser) => lastOptions(parser).example('$0 fault majorities-ring --for 20s', 'works best with five nodes'),
  run: (context, args) => inject(context, args, { kind: 'majorities-ring' }),
};
