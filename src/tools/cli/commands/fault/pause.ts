/** kvctl fault pause: suspends a node with SIGSTOP. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const pause: Command = ofNode('pause', 'Stop a node with SIGSTOP; healed: it goes on', [
  'n2 --for 5s',
  'as long garbage collection would',
]);
