/** kvctl mirror: the subcommands, in help order. */
import type { CommandGroup } from '../frame/command.js';
import { create } from './mirror/create.js';
import { promote } from './mirror/promote.js';
import { resync } from './mirror/resync.js';
import { status } from './mirror/status.js';

export const mirror: CommandGroup = {
  name: 'mirror',
  describe: 'Replicate buckets from another cluster; promote a mirror to fail over',
  commands: [status, create, promote, resync],
};
