/** kvctl fault isolate: partitions one node from all other nodes. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const isolate: Command = ofNode('isolate', 'Partition one node from all other nodes', [
  'leader-of:7 --for 10s',
  'isolate the current leader of shard 7',
]);
