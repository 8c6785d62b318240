/** kvctl fault majorities-ring: a partition in which each node reaches a different majority. */
import type { CliCommand } from '../../frame/command.js';
import { injectAndHealFault, withDurationOptions } from './fault-injection.js';

export const majoritiesRing: CliCommand = {
  command: 'majorities-ring',
  describe: 'Partition so that each node reaches a different majority',
  builder: (parser) =>
    withDurationOptions(parser).example('$0 fault majorities-ring --for 20s', 'works best with five nodes'),
  run: (context, args) => injectAndHealFault(context, args, { kind: 'majorities-ring' }),
};
