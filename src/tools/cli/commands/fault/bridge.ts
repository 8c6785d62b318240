/** kvctl fault bridge: partitions the cluster into two halves, with one node that reaches both. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const bridge: Command = ofNode('bridge', 'Split in two halves; one node hears both', [
  'n3',
  'n1,n2 and n4,n5 hear each other through nobody',
]);
