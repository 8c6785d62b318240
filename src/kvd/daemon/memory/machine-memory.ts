/** The memory that the machine and V8 can give one node, regardless of its configuration. */
import { availableParallelism, totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import { RingraftError } from '../../../base/index.js';
import { parseSize } from '../../../base/text/index.js';
import { availableMemoryVariable, type ClusterConfig } from '../../../protocol/config/index.js';
import { lowestCgroupLimit } from './cgroup-limit.js';
import type { MachineMemory } from './memory-plan.js';

type Environment = Readonly<Record<string, string | undefined>>;

export type SystemMemory = {
  readonly machineBytes: number;
  /** The limit of the container or cgroup. Without one this is 0 or huge. */
  readonly limitBytes: number;
  /** The lowest limit of the cgroup and those above it. */
  readonly lowestLimitBytes?: number;
};

const readSystemMemory = (): SystemMemory => ({
  machineBytes: totalmem(),
  limitBytes: process.constrainedMemory(),
  lowestLimitBytes: lowestCgroupLimit(),
});

/** The rest of a machine is left to other nodes, to nats-server, and to the page cache, which holds the engine's files. */
const shareOfMachine = 0.25;

function availableBytesFromEnv(env: Environment): number | undefined {
  const text = env[availableMemoryVariable];
  if (text === undefined || text === '') return undefined;
  try {
    return parseSize(text);
  } catch (cause) {
    throw new RingraftError('CONFIG', `${availableMemoryVariable} must be a size such as 4GiB, not ${text}`, { cause });
  }
}

/** Throws CONFIG if the environment states the available memory wrongly. */
export function machineMemory(
  { processes }: Pick<ClusterConfig, 'processes'>,
  env: Environment,
  system = readSystemMemory(),
): MachineMemory {
  const processLimitBytes = Math.min(system.machineBytes, system.limitBytes || system.machineBytes);
  const maxBytes = Math.min(processLimitBytes, system.lowestLimitBytes ?? processLimitBytes);
  // The limit of a cgroup further up is shared with other programs, as a machine is.
  const machineBytes = maxBytes < processLimitBytes ? maxBytes : system.machineBytes;
  const availableBytes =
    availableBytesFromEnv(env) ?? (maxBytes < machineBytes ? maxBytes : machineBytes * shareOfMachine);
  const nodeCount = processes === 'cores' ? availableParallelism() : processes;
  return {
    nodeBytes: maxBytes / nodeCount,
    availableBytes: Math.min(availableBytes, maxBytes) / nodeCount,
    heapBytes: getHeapStatistics().heap_size_limit,
  };
}
