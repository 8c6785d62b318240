/** kvctl mirror: the subcommands, in help order. */
import type { Group } from '../frame/command.js';
import { create } from './mirror/create.js';
import { promote } from './mirror/promote.js';
import { resync } from './mirror/resync.js';
import { status } from './mirror/status.js';

export const mirror: Group = {
  name: 'mirror',
  describe: 'Replicate buckets from another cluster; promote a mirror to fail over',
  commands: [status, create, promote, resync],
};
