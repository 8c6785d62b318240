/** kvctl lease: the subcommands, in help order. */
import type { CommandGroup } from '../frame/command.js';
import { grant } from './lease/grant.js';
import { ls } from './lease/ls.js';
import { renew } from './lease/renew.js';
import { revoke } from './lease/revoke.js';
import { show } from './lease/show.js';

export const lease: CommandGroup = {
  name: 'lease',
  describe: 'Grant, renew, inspect and revoke leases',
  takesData: true,
  commands: [ls, show, grant, renew, revoke],
};
