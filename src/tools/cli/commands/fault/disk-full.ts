/** kvctl fault disk-full: simulates a full disk on a node. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const diskFull: Command = ofNode('disk-full', 'Let the disk of a node be full', [
  'n1',
  'no new log segment can be made',
]);
