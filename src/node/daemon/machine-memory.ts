/** The memory that the machine and V8 can give one node, regardless of its configuration. */
import { availableParallelism, totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import type { ClusterConfig } from '../../protocol/config/index.js';
import type { MachineMemory } from './memory-plan.js';

export function machineMemory({ processes }: Pick<ClusterConfig, 'processes'>): MachineMemory {
  // Without a container limit this is 0, undefined or a huge number, depending on the Node.js version.
  const limitBytes = process.constrainedMemory() || Number.POSITIVE_INFINITY;
  const nodes = processes === 'cores' ? availableParallelism() : processes;
  return { nodeBytes: Math.min(totalmem(), limitBytes) / nodes, heapBytes: getHeapStatistics().heap_size_limit };
}
