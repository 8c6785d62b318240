/** kvctl fault kill: kills a node with SIGKILL, and restarts it when the fault is healed. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const kill: Command = ofNode('kill', 'End a node with SIGKILL; healed: started again', [
  'n2 --for 5s',
  'dead for five seconds',
]);
