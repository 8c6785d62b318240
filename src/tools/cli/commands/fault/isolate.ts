/** kvctl fault isolate: partitions one node from all other nodes. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const isolate: Command = ofNode('isolate', 'Cut one node off from all others', [
  'leader-of:7 --for 10s',
  'the leader of shard 7, wherever it is',
]);
