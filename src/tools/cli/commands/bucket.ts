/** kvctl bucket: the subcommands, in help order. */
import type { CommandGroup } from '../frame/command.js';
import { config } from './bucket/config.js';
import { create } from './bucket/create.js';
import { index } from './bucket/index.js';
import { info } from './bucket/info.js';
import { ls } from './bucket/ls.js';
import { rm } from './bucket/rm.js';

export const bucket: CommandGroup = {
  name: 'bucket',
  describe: 'Create, list, configure and delete buckets',
  takesData: true,
  commands: [ls, info, create, config, index, rm],
};
