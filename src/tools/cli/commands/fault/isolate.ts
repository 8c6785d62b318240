/** kvctl fault isolate: partitions one node from all other nodes. */
import type { CliCommand } from '../../frame/command.js';
import { nodeFaultCommand } from './fault-injection.js';

export const isolate: CliCommand = nodeFaultCommand('isolate', 'Partition one node from all other nodes', [
  'leader-of:7 --for 10s',
  'isolate the current leader of shard 7',
]);
