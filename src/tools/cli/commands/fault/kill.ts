/** kvctl fault kill: kills a node with SIGKILL, and restarts it when the fault is healed. */
import type { CliCommand } from '../../frame/command.js';
import { nodeFaultCommand } from './fault-injection.js';

export const kill: CliCommand = nodeFaultCommand('kill', 'Kill a node with SIGKILL; healing restarts it', [
  'n2 --for 5s',
  'down for five seconds',
]);
