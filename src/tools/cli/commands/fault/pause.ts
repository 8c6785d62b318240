/** kvctl fault pause: suspends a node with SIGSTOP. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const pause: Command = ofNode('pause', 'Suspend a node with SIGSTOP; healing resumes it', [
  'n2 --for 5s',
  'simulate a long garbage collection pause',
]);
