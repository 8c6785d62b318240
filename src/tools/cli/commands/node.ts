/** kvctl node: the subcommands, in help order. */
import type { CommandGroup } from '../frame/command.js';
import { add } from './node/add.js';
import { decommission } from './node/decommission.js';
import { drain } from './node/drain.js';
import { ls } from './node/ls.js';
import { ready } from './node/ready.js';
import { recommission } from './node/recommission.js';
import { restart } from './node/restart.js';
import { set } from './node/set.js';
import { start } from './node/start.js';
import { stop } from './node/stop.js';

export const node: CommandGroup = {
  name: 'node',
  describe: 'List, add, drain, remove, stop and start nodes',
  commands: [ls, ready, drain, recommission, decommission, set, add, start, stop, restart],
};
