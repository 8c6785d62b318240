/** kvctl fault disk-full: simulates a full disk on a node. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const diskFull: Command = ofNode('disk-full', 'Simulate a full disk on a node', [
  'n1',
  'n1 cannot create new log segments',
]);
