/** kvctl mirror: the subcommands, in help order. */
import type { Group } from '../frame/command.js';
import { create } from './mirror/create.js';
import { promote } from './mirror/promote.js';
import { resync } from './mirror/resync.js';
import { status } from './mirror/status.js';

export const mirror: Group = {
  name: 'mirror',
  describe: 'Buckets that follow a bucket of another cluster; they can take its place',
  commands: [status, create, promote, resync],
};
