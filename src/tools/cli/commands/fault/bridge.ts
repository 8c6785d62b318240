/** kvctl fault bridge: partitions the cluster into two halves, with one node that reaches both. */
import type { CliCommand } from '../../frame/command.js';
import { nodeFaultCommand } from './fault-injection.js';

export const bridge: CliCommand = nodeFaultCommand('bridge', 'Partition into two halves that share one node', [
  'n3',
  'n1,n2 and n4,n5 reach n3, but not each other',
]);
