/** kvctl fault disk-full: simulates a full disk on a node. */
import type { CliCommand } from '../../frame/command.js';
import { nodeFaultCommand } from './fault-injection.js';

export const diskFull: CliCommand = nodeFaultCommand('disk-full', 'Simulate a full disk on a node', [
  'n1',
  'n1 cannot create new log segments',
]);
