/** kvctl cluster: the subcommands, in help order. */
import type { CommandGroup } from '../frame/command.js';
import { advice } from './cluster/advice.js';
import { growShards } from './cluster/grow-shards.js';
import { history } from './cluster/history.js';
import { recover } from './cluster/recover.js';
import { rollingRestart } from './cluster/rolling-restart.js';
import { set } from './cluster/set.js';
import { settings } from './cluster/settings.js';
import { status } from './cluster/status.js';

export const cluster: CommandGroup = {
  name: 'cluster',
  describe: 'Inspect and manage the cluster',
  commands: [status, advice, history, settings, set, growShards, rollingRestart, recover],
};
