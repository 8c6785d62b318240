/** kvctl backup: the subcommands, in help order. */
import { defineCommand } from '../frame/command.js';
import { archive } from './backup/archive.js';
import { create } from './backup/create.js';
import { ls } from './backup/ls.js';
import { prune } from './backup/prune.js';
import { restore } from './backup/restore.js';
import { verify } from './backup/verify.js';

export const backup = defineCommand({
  name: 'backup',
  describe: 'Create, verify, restore and prune backups',
  subcommands: [create, archive, ls, verify, restore, prune],
});
