/** What the machine and V8 can give to one node, whatever its configuration asks for. */
import { availableParallelism, totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import type { ClusterConfig } from '../../protocol/config/index.js';
import type { MachineMemory } from './memory-plan.js';

export function machineMemory({ processes }: Pick<ClusterConfig, 'processes'>): MachineMemory {
  // Without a container's limit this is 0, undefined or a huge number, depending on the line of Node.
  const limitBytes = process.constrainedMemory() || Number.POSITIVE_INFINITY;
  const nodes = processes === 'cores' ? availableParallelism() : processes;
  return { nodeBytes: Math.min(totalmem(), limitBytes) / nodes, heapBytes: getHeapStatistics().heap_size_limit };
}
